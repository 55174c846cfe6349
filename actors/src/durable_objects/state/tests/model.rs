//! Compares the overlay and the tickets with a model that keeps a whole copy of the storage for each stage.

use std::collections::BTreeMap;

use bytes::Bytes;
use orama_proto::limits::DURABLE_ATTACHED_OPS_MAX;
use orama_proto::sql::{OpKind, SqlOp};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use super::super::list::{Listing, Run};
use super::super::overlay::{Overlay, TransactionKind};
use super::super::turns::{Round, Turns, Verdicts};
use crate::durable_objects::store::{Alarm, AttachedSize, Attachment, Changes};

const KEYS: [&[u8]; 7] = [b"", b"\0", b"a", b"a\0", b"ab", b"b", b"\xff"];
const PAGES: u32 = 3;

#[derive(Debug, Clone)]
enum Step {
    Key(usize, Option<u8>),
    Page(u32, Option<u8>),
    Alarm(Option<i64>),
    Attach(u8),
    Clear,
    Begin(TransactionKind),
    Release,
    RollBack,
    Seal,
    Ticket,
    StartRound,
    /// The replica applies the commit, but the committer does not know yet.
    Apply,
    EndRound,
    DiscardUnsealed,
    /// Clears, writes again, and aborts.
    AbortAfterClear,
    /// The last number is the size of the replica's batches.
    List(Listing, usize),
}

fn step() -> impl Strategy<Value = Step> {
    let value = || proptest::option::weighted(0.7, any::<u8>());
    let bounds = (0..KEYS.len(), proptest::option::of(1..KEYS.len()));
    let list = (bounds, any::<bool>(), 1..9usize, 1..4usize).prop_map(
        |((start, end), reverse, limit, replica_batch)| {
            let listing = Listing {
                start: key(start),
                end: end.map(key),
                reverse,
                limit,
            };
            Step::List(listing, replica_batch)
        },
    );
    let transaction = proptest::sample::select(vec![
        Step::Begin(TransactionKind::Sync),
        Step::Begin(TransactionKind::Async),
        Step::Release,
        Step::Release,
        Step::RollBack,
        Step::RollBack,
    ]);
    let commit = vec![Step::Seal, Step::StartRound, Step::Apply, Step::EndRound];
    let loss = vec![Step::Clear, Step::DiscardUnsealed, Step::AbortAfterClear];
    prop_oneof![
        10 => (0..KEYS.len(), value()).prop_map(|(key, value)| Step::Key(key, value)),
        2 => (0..PAGES, value()).prop_map(|(number, page)| Step::Page(number, page)),
        1 => proptest::option::of(0..9i64).prop_map(Step::Alarm),
        3 => any::<u8>().prop_map(Step::Attach),
        4 => transaction,
        12 => proptest::sample::select(commit),
        1 => proptest::sample::select(loss),
        3 => Just(Step::Ticket),
        4 => list,
    ]
}

fn key(index: usize) -> Bytes {
    Bytes::from_static(KEYS[index])
}

fn statement(number: u8) -> Attachment {
    Attachment::Statement(SqlOp {
        kind: OpKind::Exec,
        sql: format!("SELECT {number}"),
        args: Vec::new(),
    })
}

#[derive(Debug, Clone, Default, PartialEq)]
struct Storage {
    keys: BTreeMap<Bytes, Bytes>,
    pages: BTreeMap<u32, Bytes>,
    alarm: Option<Alarm>,
    /// All that the namespace's database has got, in order.
    attachments: Vec<Attachment>,
}

fn set<K: Ord>(map: &mut BTreeMap<K, Bytes>, key: K, value: Option<Bytes>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

impl Storage {
    fn clear(&mut self) {
        self.keys.clear();
        self.pages.clear();
        self.alarm = None;
    }

    fn apply(&mut self, changes: &Changes) {
        if changes.clear {
            self.clear();
        }
        self.attachments.extend_from_slice(&changes.attachments);
        for (key, value) in &changes.keys {
            set(&mut self.keys, key.clone(), value.clone());
        }
        for (number, page) in &changes.pages {
            set(&mut self.pages, *number, page.clone());
        }
        self.alarm = changes.alarm.unwrap_or(self.alarm);
    }

    fn list(&self, listing: &Listing) -> Vec<(Bytes, Bytes)> {
        let mut entries: Vec<_> = self.keys.clone().into_iter().collect();
        entries.retain(|(key, _)| {
            *key >= listing.start && listing.end.as_ref().is_none_or(|end| key < end)
        });
        if listing.reverse {
            entries.reverse();
        }
        entries
    }
}

/// The stage that a ticket has reached in the model.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Stage {
    Open,
    Sealed,
    Proposed,
    Released,
    Failed,
}

struct World {
    turns: Turns,
    verdicts: Verdicts,
    round: Option<Round>,
    replica: Storage,
    // The model.
    current: Storage,
    sealed: Storage,
    proposed: Storage,
    savepoints: Vec<(TransactionKind, Storage)>,
    tickets: Vec<Stage>,
}

impl World {
    fn new() -> Self {
        Self {
            turns: Turns::new(Overlay::new(None)),
            verdicts: Verdicts::default(),
            round: None,
            replica: Storage::default(),
            current: Storage::default(),
            sealed: Storage::default(),
            proposed: Storage::default(),
            savepoints: Vec::new(),
            tickets: Vec::new(),
        }
    }

    fn advance(&mut self, from: Stage, to: Stage) {
        for stage in self.tickets.iter_mut().filter(|stage| **stage == from) {
            *stage = to;
        }
    }

    fn seal_model(&mut self) {
        if self.savepoints.is_empty() {
            self.sealed = self.current.clone();
            self.advance(Stage::Open, Stage::Sealed);
        }
    }

    fn discard_model(&mut self) {
        self.savepoints.clear();
        self.current = self.sealed.clone();
        self.advance(Stage::Open, Stage::Failed);
    }

    fn apply(&mut self) {
        if let Some(writes) = self.round.as_mut().and_then(|round| round.writes.take()) {
            self.replica.apply(writes.changes());
        }
        assert_eq!(self.replica, self.proposed);
    }

    fn take_ticket(&mut self) {
        let outermost = self.savepoints.first().map(|(kind, _)| *kind);
        let has_written = !self.turns.overlay.open().is_empty();
        assert!(has_written || self.current == self.sealed);
        let needs_turn = outermost.map_or(has_written, |kind| kind == TransactionKind::Sync);
        let waits = needs_turn || self.tickets.contains(&Stage::Open);
        self.tickets
            .push(if waits { Stage::Open } else { Stage::Sealed });
        assert_eq!(self.turns.issue_ticket(), self.tickets.len() as u64);
    }

    fn run(&mut self, step: Step) {
        let bytes = |byte: u8| Bytes::from(vec![byte]);
        match step {
            Step::Key(index, value) => {
                self.turns.overlay.write_key(key(index), value.map(bytes));
                set(&mut self.current.keys, key(index), value.map(bytes));
            }
            Step::Page(number, page) => {
                self.turns.overlay.write_page(number, page.map(bytes));
                set(&mut self.current.pages, number, page.map(bytes));
            }
            Step::Alarm(time) => {
                self.current.alarm = time.map(|time| Alarm {
                    time,
                    due: time,
                    attempts: 0,
                });
                self.turns.overlay.write_alarm(self.current.alarm);
            }
            Step::Attach(number) => {
                let attachment = statement(number);
                self.turns.overlay.attach(vec![attachment.clone()]);
                self.current.attachments.push(attachment);
            }
            Step::Clear => {
                self.turns.overlay.clear();
                self.savepoints.clear();
                self.current.clear();
            }
            Step::Begin(kind) => {
                self.turns.begin(kind);
                if kind == TransactionKind::Async {
                    self.seal_model();
                }
                self.savepoints.push((kind, self.current.clone()));
            }
            Step::Release => {
                self.turns.overlay.release();
                self.savepoints.pop();
            }
            Step::RollBack => {
                self.turns.overlay.roll_back();
                if let Some((_, saved)) = self.savepoints.pop() {
                    self.current.keys = saved.keys;
                    self.current.alarm = saved.alarm;
                    self.current.attachments = saved.attachments;
                }
            }
            Step::Seal => {
                self.turns.seal();
                self.seal_model();
            }
            Step::Ticket => self.take_ticket(),
            Step::StartRound if self.round.is_some() => {}
            Step::StartRound => {
                self.round = self.turns.start_round();
                assert!(self.round.is_some() || !self.tickets.contains(&Stage::Sealed));
                self.proposed = self.sealed.clone();
                self.advance(Stage::Sealed, Stage::Proposed);
            }
            Step::Apply => self.apply(),
            Step::EndRound => {
                self.apply();
                if let Some(round) = self.round.take() {
                    self.turns.overlay.committed();
                    self.verdicts.released = round.last_ticket;
                    self.advance(Stage::Proposed, Stage::Released);
                }
            }
            Step::DiscardUnsealed => {
                self.verdicts.discarded.push(self.turns.discard_unsealed());
                self.discard_model();
            }
            Step::AbortAfterClear => {
                self.run(Step::Clear);
                let cleared = self.current.clone();
                self.run(Step::Key(0, Some(1)));
                self.run(Step::Attach(1));
                self.verdicts
                    .discarded
                    .push(self.turns.discard_after_clear());
                self.sealed = cleared;
                self.discard_model();
            }
            Step::List(listing, replica_batch) => self.check_list(listing, replica_batch),
        }
    }

    /// Lists in batches, as a guest does.
    fn check_list(&self, mut listing: Listing, replica_batch: usize) {
        let mut expected = self.current.list(&listing);
        expected.truncate(listing.limit);
        let mut listed = Vec::new();
        while !listing.is_empty() {
            let mut runs = self.turns.overlay.runs(&listing);
            if !self.turns.overlay.hides_replica() {
                let limit = listing.replica_limit(&runs).min(replica_batch);
                let stored = self.replica.list(&listing).into_iter().take(limit);
                let entries: Vec<_> = stored.map(|(key, value)| (key, Some(value))).collect();
                let has_more = entries.len() == limit;
                runs.push(Run { entries, has_more });
            }
            let Some(batch) = listing.merge(runs) else {
                continue;
            };
            listing.limit -= batch.entries.len();
            listed.extend(batch.entries.iter().cloned());
            if !batch.has_more {
                break;
            }
            listing.continue_after(batch.entries.last().unwrap().0.clone());
        }
        assert_eq!(listed, expected);
    }

    fn check(&self) {
        let overlay = &self.turns.overlay;
        for key in KEYS {
            let stored = || self.replica.keys.get(key).cloned();
            let value = overlay.key(key).unwrap_or_else(stored);
            assert_eq!(value.as_ref(), self.current.keys.get(key));
            assert!(overlay.key(key).is_some() || !overlay.hides_replica());
        }
        for number in 0..PAGES {
            let stored = || self.replica.pages.get(&number).cloned();
            let page = overlay.page(number).unwrap_or_else(stored);
            assert_eq!(page.as_ref(), self.current.pages.get(&number));
        }
        assert_eq!(overlay.alarm().alarm, self.current.alarm);
        let unproposed = &self.current.attachments[self.proposed.attachments.len()..];
        let attached = overlay.open().attached().plus(overlay.sealed().attached());
        assert_eq!(attached, AttachedSize::of(unproposed));
        for (number, stage) in (1..).zip(&self.tickets) {
            let expected = match stage {
                Stage::Released => Some(true),
                Stage::Failed => Some(false),
                Stage::Open | Stage::Sealed | Stage::Proposed => None,
            };
            let verdict = self.verdicts.of(number).map(|verdict| verdict.is_ok());
            assert_eq!(verdict, expected, "ticket {number}");
        }
    }
}

#[test]
fn reads_commits_and_tickets_agree_with_the_model() {
    let outcome = TestRunner::deterministic().run(&vec(step(), 0..150), |steps| {
        let mut world = World::new();
        for step in steps {
            world.run(step);
            world.check();
        }
        while !world.savepoints.is_empty() {
            world.run(Step::Release);
        }
        for step in [Step::Seal, Step::EndRound, Step::StartRound, Step::EndRound] {
            world.run(step);
            world.check();
        }
        assert_eq!(world.replica, world.current);
        assert_eq!(world.turns.overlay.bytes(), 0);
        assert!(!world.turns.needs_round());
        Ok(())
    });
    outcome.unwrap();
}

#[test]
fn attachments_wait_for_the_committer_rather_than_overfill_a_commit() {
    let mut turns = Turns::new(Overlay::new(None));
    let one = AttachedSize::of(&[statement(0)]);
    turns
        .overlay
        .attach(vec![statement(0); DURABLE_ATTACHED_OPS_MAX - 1]);
    turns.seal();
    assert!(turns.has_room_for(one));
    turns.overlay.attach(vec![statement(1)]);
    assert!(!turns.has_room_for(one));
    turns.start_round().unwrap();
    assert!(turns.has_room_for(one));
}
