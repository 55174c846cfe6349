//! Finds the events that are due, function by function.
//!
//! Events of a function that is disabled or keeps failing stay where they are. An index lists the events of each
//! function by themselves, so that nobody reads past those that wait.

use std::collections::HashMap;
use std::time::Instant;

use orama_proto::sql::{ReadLevel, ReadOptions, Rows, SqlError, SqlValue};
use orama_proto::{FunctionName, Namespace, RequestId, Timestamp};
use serde::Deserialize;
use serde_json::json;

use super::event::Event;
use super::ordering::{DISPATCH, Dispatch};
use super::queue::{DATABASE_TIMEOUT, Queue, integer, text};
use crate::database::{SqlCaller, platform_query, read_rows};

/// A query of events with this condition.
macro_rules! events_where {
    ($rest:literal) => {
        concat!(
            "SELECT id, event, function, version, kind, source, topic, depth, calls, caller, at, due, attempts, input \
             FROM _orama_events WHERE ",
            $rest
        )
    };
}

/// The events of each function, in their order. `?4` names the functions whose events wait.
const BY_FUNCTION: &str = events_where!(
    "id IN (SELECT e.id FROM _orama_event_counts AS c CROSS JOIN _orama_events AS e \
     WHERE c.waiting > 0 AND c.function NOT IN (SELECT value FROM json_each(?4)) AND e.id IN \
     (SELECT id FROM _orama_events WHERE function = c.function AND due <= ?1 \
     AND id NOT IN (SELECT value FROM json_each(?2)) ORDER BY due, id LIMIT ?3) \
     ORDER BY e.due, e.id LIMIT ?3) ORDER BY due, id"
);
/// One event of each function in `?3`: the newest that was not tried yet, which says most about whether the function
/// works again, and costs no event its last try.
const FOR_TRIAL: &str = events_where!(
    "id IN (SELECT coalesce((SELECT id FROM _orama_events WHERE function = f.value AND due <= ?1 AND attempts = 0 \
     AND id NOT IN (SELECT value FROM json_each(?2)) ORDER BY due DESC, id DESC LIMIT 1), \
     (SELECT id FROM _orama_events WHERE function = f.value AND due <= ?1 \
     AND id NOT IN (SELECT value FROM json_each(?2)) ORDER BY due, id LIMIT 1)) FROM json_each(?3) AS f)"
);
/// All events in their order, for a database in which those of each function are not counted yet.
const BY_TIME: &str = events_where!(
    "due <= ?1 AND id NOT IN (SELECT value FROM json_each(?2)) \
     AND function NOT IN (SELECT value FROM json_each(?4)) ORDER BY due, id LIMIT ?3"
);
/// The oldest events of a function.
const OLDEST: &str = events_where!(
    "function = ?1 AND due <= ?2 AND id NOT IN (SELECT value FROM json_each(?3)) ORDER BY due, id LIMIT ?4"
);
const COUNTS: &str = "SELECT function, waiting, waiting_bytes, dead_bytes, \
     (SELECT due FROM _orama_events AS e WHERE e.function = c.function ORDER BY due LIMIT 1) AS oldest, \
     (SELECT due FROM _orama_events AS e WHERE e.function = c.function AND due > ?1 ORDER BY due LIMIT 1) AS next \
     FROM _orama_event_counts AS c WHERE waiting > 0 OR dead_bytes > ?2";

/// What is to be read of a queue.
pub(super) struct Wanted<'a> {
    pub(super) now: Timestamp,
    /// The rows that are being handled.
    pub(super) under_way: &'a HashMap<i64, usize>,
    /// How many events at most.
    pub(super) most: usize,
    /// Functions whose events wait.
    pub(super) held: &'a [FunctionName],
    /// Functions that get one event, to see whether they work again.
    pub(super) on_trial: &'a [FunctionName],
    /// Bytes of dead letters from which on a function is in [`DueEvents::functions`], whether events wait or not.
    pub(super) dead_bytes: u64,
}

/// The state of a queue.
#[derive(Default)]
pub(super) struct DueEvents {
    /// The events that are due, oldest first.
    pub(super) events: Vec<Event>,
    /// Whether there may be more events that are due.
    pub(super) more: bool,
    /// When the next event is due that is not due yet, if events are not counted by function yet.
    pub(super) next: Option<Timestamp>,
    /// All events that wait or are being handled.
    pub(super) waiting: u64,
    /// The functions with events.
    pub(super) functions: Vec<FunctionEvents>,
    pub(super) dispatch: Dispatch,
}

/// The events of one function.
#[derive(Deserialize)]
pub(super) struct FunctionEvents {
    pub(super) function: FunctionName,
    pub(super) waiting: u64,
    pub(super) waiting_bytes: u64,
    pub(super) dead_bytes: u64,
    /// When the first of them was due.
    pub(super) oldest: Option<u64>,
    /// When the next one is due that is not due yet.
    pub(super) next: Option<u64>,
}

fn names(functions: &[FunctionName]) -> SqlValue {
    text(&json!(functions).to_string())
}

fn rows_of(under_way: &HashMap<i64, usize>) -> SqlValue {
    text(&json!(under_way.keys().collect::<Vec<_>>()).to_string())
}

impl Queue {
    /// The events that are due and not being handled yet.
    pub(super) async fn due(
        &self,
        namespace: &Namespace,
        wanted: &Wanted<'_>,
        level: ReadLevel,
    ) -> Result<DueEvents, SqlError> {
        #[derive(Deserialize)]
        struct Waiting {
            waiting: u64,
        }
        let (now, under_way) = (integer(wanted.now.0), rows_of(wanted.under_way));
        let most = integer(wanted.most as u64);
        let not_read = [wanted.held, wanted.on_trial].concat();
        let args = vec![now.clone(), under_way.clone(), most, names(&not_read)];
        let trial = vec![now.clone(), under_way, names(wanted.on_trial)];
        let counts = vec![now, integer(wanted.dead_bytes)];
        let queries = vec![
            (BY_FUNCTION, args.clone()),
            (FOR_TRIAL, trial),
            (COUNTS, counts),
            (
                "SELECT waiting FROM _orama_queue WHERE id = 1",
                Vec::<SqlValue>::new(),
            ),
            (DISPATCH, Vec::new()),
        ];
        let found = self.read(namespace, queries, level).await?;
        let [events, on_trial, functions, waiting, dispatch] = &found[..] else {
            return Ok(DueEvents::default());
        };
        let waiting = read_rows::<Waiting>(waiting)?;
        let mut due = DueEvents {
            more: events.cut || events.count as usize == wanted.most,
            events: read_rows(events)?,
            next: None,
            waiting: waiting.first().map_or(0, |w| w.waiting),
            functions: read_rows(functions)?,
            dispatch: read_rows(dispatch)?.pop().unwrap_or_default(),
        };
        due.events.extend(read_rows::<Event>(on_trial)?);
        if due.functions.is_empty() && due.waiting > 0 {
            self.add_by_time(namespace, args, &mut due).await?;
        }
        Ok(due)
    }

    async fn add_by_time(
        &self,
        namespace: &Namespace,
        args: Vec<SqlValue>,
        due: &mut DueEvents,
    ) -> Result<(), SqlError> {
        #[derive(Deserialize)]
        struct Next {
            due: u64,
        }
        let next = "SELECT due FROM _orama_events WHERE due > ?1 ORDER BY due LIMIT 1";
        let queries = vec![(next, vec![args[0].clone()]), (BY_TIME, args)];
        if let [next, events] = &self.read(namespace, queries, ReadLevel::None).await?[..] {
            due.events = read_rows(events)?;
            due.more = !due.events.is_empty();
            due.next = read_rows::<Next>(next)?.first().map(|n| Timestamp(n.due));
        }
        Ok(())
    }

    /// The oldest events of a function that were due at a time.
    pub(super) async fn oldest(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        due: Timestamp,
        under_way: &HashMap<i64, usize>,
        most: usize,
    ) -> Result<Vec<Event>, SqlError> {
        let args = vec![
            text(function.as_str()),
            integer(due.0),
            rows_of(under_way),
            integer(most as u64),
        ];
        let found = self
            .read(namespace, vec![(OLDEST, args)], ReadLevel::None)
            .await?;
        found.first().map_or(Ok(Vec::new()), read_rows)
    }

    /// Runs queries on one snapshot.
    pub(super) async fn read(
        &self,
        namespace: &Namespace,
        queries: Vec<(&'static str, Vec<SqlValue>)>,
        level: ReadLevel,
    ) -> Result<Vec<Rows>, SqlError> {
        let request_id = RequestId::random();
        let caller = SqlCaller::new(namespace, &request_id);
        let read = ReadOptions {
            level,
            ..ReadOptions::default()
        };
        let queries = queries.into_iter();
        let queries = queries.map(|(sql, args)| platform_query(sql, args));
        let until = Instant::now() + DATABASE_TIMEOUT;
        self.sql
            .query_own(caller, queries.collect(), read, until)
            .await
    }
}
