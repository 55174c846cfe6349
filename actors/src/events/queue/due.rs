//! Finds the events that are due, function by function.
//!
//! Events of a function that is disabled or keeps failing stay in the queue. An index orders events by function, so a
//! scan skips these held events without reading them.

use std::collections::HashMap;

use orama_proto::sql::{ReadLevel, SqlError, SqlValue};
use orama_proto::{FunctionName, Namespace, Timestamp};
use serde::Deserialize;
use serde_json::json;

use super::Queue;
use super::event::Event;
use crate::database::tables::{IntoSqlValue, params, read_rows};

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

/// The due events of each function, in order. `?4` lists the functions to skip.
const BY_FUNCTION: &str = events_where!(
    "id IN (SELECT e.id FROM _orama_event_counts AS c CROSS JOIN _orama_events AS e \
     WHERE c.waiting > 0 AND c.function NOT IN (SELECT value FROM json_each(?4)) AND e.id IN \
     (SELECT id FROM _orama_events WHERE function = c.function AND due <= ?1 \
     AND id NOT IN (SELECT value FROM json_each(?2)) ORDER BY due, id LIMIT ?3) \
     ORDER BY e.due, e.id LIMIT ?3) ORDER BY due, id"
);
/// One event of each function in `?3`, to probe whether the function works again. The newest untried event is
/// preferred: it is the best indicator, and does not use up an event's last attempt.
const PROBES: &str = events_where!(
    "id IN (SELECT coalesce((SELECT id FROM _orama_events WHERE function = f.value AND due <= ?1 AND attempts = 0 \
     AND id NOT IN (SELECT value FROM json_each(?2)) ORDER BY due DESC, id DESC LIMIT 1), \
     (SELECT id FROM _orama_events WHERE function = f.value AND due <= ?1 \
     AND id NOT IN (SELECT value FROM json_each(?2)) ORDER BY due, id LIMIT 1)) FROM json_each(?3) AS f)"
);
/// All due events in order, for a database that does not count events by function yet.
const BY_TIME: &str = events_where!(
    "due <= ?1 AND id NOT IN (SELECT value FROM json_each(?2)) \
     AND function NOT IN (SELECT value FROM json_each(?4)) ORDER BY due, id LIMIT ?3"
);
/// The oldest events of a function.
const OLDEST: &str = events_where!(
    "function = ?1 AND due <= ?2 AND id NOT IN (SELECT value FROM json_each(?3)) ORDER BY due, id LIMIT ?4"
);
/// Up to `?5` messages of queue `?2` that are due or wait for a batch, which takes at most a minute. The inner LIMIT
/// bounds the cost of a backlog in another queue of the function.
const BATCH: &str = events_where!(
    "id IN (SELECT id FROM (SELECT id, kind, source, topic, due, attempts FROM _orama_events \
     WHERE function = ?1 AND due <= ?3 + 60000000 AND id NOT IN (SELECT value FROM json_each(?4)) \
     ORDER BY due, id LIMIT 1000) WHERE kind = 'queue' AND topic = ?2 \
     AND (due <= ?3 OR source = 'batching' AND attempts = 0) ORDER BY due, id LIMIT ?5) ORDER BY due, id"
);
/// The maximum size of the messages that join a batch.
const BATCH_MAX_BYTES: usize = 4 << 20;
const COUNTS: &str = "SELECT function, waiting, waiting_bytes, dead_bytes, \
     (SELECT due FROM _orama_events AS e WHERE e.function = c.function ORDER BY due LIMIT 1) AS oldest, \
     (SELECT due FROM _orama_events AS e WHERE e.function = c.function AND due > ?1 ORDER BY due LIMIT 1) AS next \
     FROM _orama_event_counts AS c WHERE waiting > 0 OR dead_bytes > ?2";

const DISPATCH: &str = "SELECT owner, epoch, timers, (SELECT min(due) FROM _orama_timers) AS next_timer \
    FROM _orama_dispatch";

/// The row of [`DISPATCH`]. A database has it once it has used delays, keys or workflows.
#[derive(Default, Deserialize)]
pub(crate) struct DispatchState {
    /// The process that most recently started ordered events.
    pub(crate) owner: u64,
    /// Increases with every change of the owner.
    pub(crate) epoch: u64,
    pub(crate) timers: u64,
    pub(crate) next_timer: Option<u64>,
}

/// Selects the due events to read.
pub(crate) struct DueQuery<'a> {
    pub(crate) now: Timestamp,
    /// The rows of in-flight events, with the sizes of their inputs.
    pub(crate) in_flight: &'a HashMap<i64, usize>,
    /// The maximum number of events.
    pub(crate) limit: usize,
    /// The functions to skip.
    pub(crate) held: &'a [FunctionName],
    /// Functions that get one event, to see whether they work again.
    pub(crate) probing: &'a [FunctionName],
    /// A function with more bytes of dead letters is listed in [`DueEvents::functions`] even if it has no events.
    pub(crate) dead_bytes: u64,
}

/// The state of a queue.
#[derive(Default)]
pub(crate) struct DueEvents {
    /// The events that are due, oldest first.
    pub(crate) events: Vec<Event>,
    /// Whether there may be more events that are due.
    pub(crate) more: bool,
    /// The next future due time. It is set only if the database does not count events by function yet.
    pub(crate) next: Option<Timestamp>,
    /// The number of waiting and in-flight events.
    pub(crate) waiting: u64,
    /// The functions with events.
    pub(crate) functions: Vec<FunctionEvents>,
    pub(crate) dispatch: DispatchState,
}

/// The events of one function.
#[derive(Deserialize)]
pub(crate) struct FunctionEvents {
    pub(crate) function: FunctionName,
    pub(crate) waiting: u64,
    pub(crate) waiting_bytes: u64,
    pub(crate) dead_bytes: u64,
    /// The earliest due time.
    pub(crate) oldest: Option<u64>,
    /// The next future due time.
    pub(crate) next: Option<u64>,
}

fn row_ids(in_flight: &HashMap<i64, usize>) -> SqlValue {
    serde_json::Value::from_iter(in_flight.keys().copied()).into_sql_value()
}

impl Queue {
    /// Reads the events that are due and not in flight.
    pub(crate) async fn due(
        &self,
        namespace: &Namespace,
        query: &DueQuery<'_>,
        level: ReadLevel,
    ) -> Result<DueEvents, SqlError> {
        #[derive(Deserialize)]
        struct Waiting {
            waiting: u64,
        }
        let now = query.now;
        let in_flight = row_ids(query.in_flight);
        let skipped = [query.held, query.probing].concat();
        let args = params![now, in_flight.clone(), query.limit, json!(skipped)];
        let probe_args = params![now, in_flight, json!(query.probing)];
        let count_args = params![now, query.dead_bytes];
        let queries = vec![
            (BY_FUNCTION, args.clone()),
            (PROBES, probe_args),
            (COUNTS, count_args),
            ("SELECT waiting FROM _orama_queue WHERE id = 1", Vec::new()),
            (DISPATCH, Vec::new()),
        ];
        let results = self.read(namespace, queries, level).await?;
        let [events, probing, functions, waiting, dispatch] = &results[..] else {
            return Ok(DueEvents::default());
        };
        let waiting = read_rows::<Waiting>(waiting)?;
        let mut due = DueEvents {
            more: events.truncated || events.count as usize == query.limit,
            events: read_rows(events)?,
            next: None,
            waiting: waiting.first().map_or(0, |w| w.waiting),
            functions: read_rows(functions)?,
            dispatch: read_rows(dispatch)?.pop().unwrap_or_default(),
        };
        due.events.extend(read_rows::<Event>(probing)?);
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

    /// The messages that join `first` in a batch, other than the rows `taken`. If the read fails, `first` is delivered
    /// alone.
    pub(crate) async fn rest_of_batch(
        &self,
        namespace: &Namespace,
        first: &Event,
        queue: &str,
        size: u32,
        taken: Vec<i64>,
    ) -> Vec<Event> {
        let args = params![
            &first.function,
            queue,
            Timestamp::now(),
            json!(taken),
            size.saturating_sub(1)
        ];
        let read = self.read(namespace, vec![(BATCH, args)], ReadLevel::None);
        let rows = read.await.ok().and_then(|it| read_rows(it.first()?).ok());
        let mut batch: Vec<Event> = rows.unwrap_or_default();
        let mut bytes = 0;
        batch.retain(|message| {
            bytes += message.input.len();
            bytes <= BATCH_MAX_BYTES
        });
        batch
    }

    /// Reads the oldest events of a function that are to expire.
    pub(crate) async fn oldest(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        latest_due: Timestamp,
        in_flight: &HashMap<i64, usize>,
        limit: usize,
    ) -> Result<Vec<Event>, SqlError> {
        let args = params![function, latest_due, row_ids(in_flight), limit];
        let results = self
            .read(namespace, vec![(OLDEST, args)], ReadLevel::None)
            .await?;
        results.first().map_or(Ok(Vec::new()), read_rows)
    }
}
