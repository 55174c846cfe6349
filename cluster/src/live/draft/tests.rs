//! Tests of how changes become effects: counters, TTLs, ownership and presence.

use orama_proto::NodeId;

use super::*;

#[test]
fn changes_of_one_draft_see_each_other() {
    let key = |name: &str| LiveKey::from_text(name);
    let mut contents = Contents::default();
    contents.apply(Effect::Put {
        key: key("n"),
        value: LiveValue::bytes("41"),
        expires_at: Some(Timestamp(50)),
    });
    let add = |key, by| Change::Add { key, by };
    let mut draft = Draft::new(&contents, Timestamp(9));
    assert_eq!(draft.change(add(key("n"), 1)), ChangeResult::Number(42));
    assert_eq!(
        draft.change(add(key("n"), i64::MAX)),
        ChangeResult::Overflow
    );
    assert_eq!(draft.change(add(key("n"), 1)), ChangeResult::Number(43));
    assert_eq!(
        draft.change(Change::Remove(key("n"))),
        ChangeResult::Removed(true)
    );
    assert_eq!(
        draft.change(Change::Remove(key("n"))),
        ChangeResult::Removed(false)
    );
    assert_eq!(draft.change(add(key("n"), -3)), ChangeResult::Number(-3));
    let put = Change::Put {
        key: key("t"),
        value: LiveValue::bytes("text"),
        ttl: Some(Duration::from_micros(2)),
    };
    assert_eq!(draft.change(put), ChangeResult::Put);
    assert_eq!(draft.change(add(key("t"), 1)), ChangeResult::NotANumber);
    for effect in draft.effects() {
        contents.apply(effect);
    }
    let exists_at = |at| contents.get(&key("t"), Timestamp(at)).is_some();
    assert!(exists_at(10) && !exists_at(11));
    let number = contents.get(&key("n"), Timestamp(99)).unwrap();
    assert_eq!(
        (number.value.clone(), number.expires_at),
        (LiveValue::Number(-3), None)
    );
}

#[test]
fn a_ttl_starts_when_the_entry_is_created() {
    let key = LiveKey::from_text("n");
    let mut contents = Contents::default();
    let count = |ttl| Change::AddWithTtl {
        key: key.clone(),
        by: 1,
        ttl: Duration::from_micros(ttl),
    };
    let put = |ttl: u64| Change::PutIfAbsent {
        key: key.clone(),
        value: LiveValue::Number(5),
        ttl: Some(Duration::from_micros(ttl)),
    };
    // The first entry expires at 30, and the second at 50.
    for (now, change, expected) in [
        (10, count(20), ChangeResult::Number(1)),
        (29, count(20), ChangeResult::Number(2)),
        (29, put(20), ChangeResult::Exists),
        (30, put(20), ChangeResult::Put),
        (49, count(20), ChangeResult::Number(6)),
        (50, count(20), ChangeResult::Number(1)),
    ] {
        let mut draft = Draft::new(&contents, Timestamp(now));
        assert_eq!(draft.change(change), expected, "at {now}");
        for effect in draft.effects() {
            contents.apply(effect);
        }
    }
}

fn client(number: u64) -> ClientId {
    ClientId {
        node: NodeId(1),
        start: 5,
        number,
    }
}

/// Applies the requests as one frame, and returns the notifications for subscribers.
fn notifications(contents: &mut Contents, requests: Vec<LeaderRequest>) -> Vec<String> {
    let mut draft = Draft::new(contents, Timestamp(9));
    for request in requests {
        draft.decide(request);
    }
    let effects = draft.effects();
    let notifications = effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::Own {
                key, notify: true, ..
            } => Some(format!("+{}", key.name())),
            Effect::Disown {
                key,
                reason,
                notify: true,
                ..
            } => Some(format!("-{} {reason:?}", key.name())),
            _ => None,
        })
        .map(|text| text.split('\0').next().unwrap().to_owned())
        .collect();
    for effect in effects {
        contents.apply(effect);
    }
    notifications
}

#[test]
fn presence_announces_only_the_first_join_and_the_last_leave() {
    let mut contents = Contents::default();
    let key = |member: &str, number| {
        LiveKey::from_text(&format!("shop@1\0proom\0{member}\0{}", client(number)))
    };
    let join = |member, number| {
        LeaderRequest::Change(Change::Own {
            key: key(member, number),
            value: LiveValue::Number(0),
            ttl: None,
            client: client(number),
        })
    };
    let disconnect = |number| LeaderRequest::Leave(DisconnectedClients::Client(client(number)));
    let mut notifications = |requests| notifications(&mut contents, requests);
    assert_eq!(
        notifications(vec![join("ada", 1), join("ada", 2)]),
        ["+ada"]
    );
    assert_eq!(notifications(vec![join("ad", 3), join("ada", 4)]), ["+ad"]);
    assert_eq!(notifications(vec![join("ada", 1)]), [""; 0]);
    assert_eq!(notifications(vec![disconnect(1), disconnect(4)]), [""; 0]);
    assert_eq!(
        notifications(vec![disconnect(2), join("ada", 5)]),
        ["-ada", "+ada"]
    );
    let rest = LeaderRequest::Leave(DisconnectedClients::Node(NodeId(1)));
    assert_eq!(notifications(vec![rest]), ["-ad", "-ada"]);
    assert_eq!(contents.len(), 0);
}

#[test]
fn an_entry_belongs_to_the_client_that_set_it_last() {
    let mut contents = Contents::default();
    let key = LiveKey::from_text("shop@1\0eroom\0k");
    let own = |number| {
        LeaderRequest::Change(Change::Own {
            key: key.clone(),
            value: LiveValue::bytes("v"),
            ttl: None,
            client: client(number),
        })
    };
    let disown = |number| {
        LeaderRequest::Change(Change::Disown {
            key: key.clone(),
            client: client(number),
        })
    };
    let leave_other_starts = |start| {
        let node = NodeId(1);
        LeaderRequest::Leave(DisconnectedClients::Before { node, start })
    };
    let mut notifications = |requests| notifications(&mut contents, requests);
    assert_eq!(notifications(vec![own(1), own(2)]), ["+k", "+k"]);
    let disconnected = LeaderRequest::Leave(DisconnectedClients::Client(client(1)));
    assert_eq!(
        notifications(vec![disconnected, disown(1), leave_other_starts(5)]),
        [""; 0]
    );
    assert_eq!(notifications(vec![disown(2)]), ["-k Explicit"]);
    assert_eq!(notifications(vec![own(3)]), ["+k"]);
    assert_eq!(
        notifications(vec![leave_other_starts(6)]),
        ["-k Disconnect"]
    );
    // Clients' entries are never evicted, so new entries are limited. Existing entries can still be updated.
    notifications(vec![own(1)]);
    let other = LeaderRequest::Change(Change::Own {
        key: LiveKey::from_text("shop@1\0eroom\0l"),
        value: LiveValue::bytes(""),
        ttl: None,
        client: client(2),
    });
    for (per_namespace, total) in [(100, 1_000), (1_000, 100)] {
        let budget = MemoryBudget {
            total,
            per_namespace,
        };
        let mut draft = Draft::new(&contents, Timestamp(9)).limited(budget);
        assert_eq!(draft.decide(other.clone()), ChangeResult::OutOfMemory);
        assert_eq!(draft.decide(own(2)), ChangeResult::Put);
    }
}

#[test]
fn an_increment_keeps_the_expiry_and_restarts_an_expired_counter() {
    let key = LiveKey::from_text("n");
    let mut contents = Contents::default();
    let expires_at = Some(Timestamp(50));
    contents.apply(Effect::Put {
        key: key.clone(),
        value: LiveValue::Number(7),
        expires_at,
    });
    let add = Change::Add {
        key: key.clone(),
        by: 1,
    };
    let mut before = Draft::new(&contents, Timestamp(49));
    assert_eq!(before.change(add.clone()), ChangeResult::Number(8));
    assert!(
        matches!(&before.effects()[..], [Effect::Put { expires_at: e, .. }] if *e == expires_at)
    );
    let mut after = Draft::new(&contents, Timestamp(50));
    assert_eq!(after.change(add), ChangeResult::Number(1));
    assert!(matches!(
        &after.effects()[..],
        [Effect::Put {
            expires_at: None,
            ..
        }]
    ));
}
