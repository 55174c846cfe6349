//! Dead letters: listed in pages, queued again or deleted, one or all that were chosen.

use orama_proto::api::events::{DeadLetter, DeadLetterChoice, DeadLetterList};
use orama_proto::limits::{EVENTS_UNCOUNTED_MAX, EVENTS_WAITING_MAX};
use orama_proto::sql::{SqlError, SqlOp, SqlOutcome, SqlValue};
use orama_proto::{ApiError, FunctionName, Namespace, RequestId, Timestamp};
use serde::Deserialize;
use serde_json::json;

use super::Events;
use super::event::Event;
use super::queue::{Queue, Room, integer, text};
use super::requests::text_or_base64;
use crate::database::{self, platform_op};
use crate::errors;

/// Dead letters that are moved in one transaction: how many, and how many bytes unless it is a single one.
const MOVED_AT_ONCE: (usize, u64) = (1_000, 4 << 20);

/// A query of the chosen dead letters of a function: `?1` to `?5` are what [`chosen`] answers.
macro_rules! chosen_letters {
    ($columns:literal, $rest:literal) => {
        concat!(
            "SELECT ",
            $columns,
            " FROM _orama_dead_letters WHERE function = ?1 AND event = ifnull(?2, event) \
             AND failed_at >= ifnull(?3, 0) AND failed_at < ifnull(?4, failed_at + 1) \
             AND instr(error, ifnull(?5, '')) > 0 AND ",
            $rest
        )
    };
}

const LISTED: &str = chosen_letters!(
    "id, event, function, kind, topic, at, attempts, failed_at, error, length(input) AS size",
    "id < ?6 ORDER BY id DESC LIMIT ?7"
);
const LISTED_WITH_INPUT: &str = chosen_letters!(
    "id, event, function, version, kind, source, topic, depth, calls, caller, at, attempts, input, failed_at, \
     error, length(input) AS size",
    "id < ?6 ORDER BY id DESC LIMIT ?7"
);
const TO_MOVE: &str = chosen_letters!(
    "id, event, length(input) AS size",
    "id > ?6 AND id <= ?7 ORDER BY id LIMIT ?8"
);

/// The dead letters in `?1`, which has pairs of a row's id and its event.
macro_rules! named_letters {
    ($before:literal, $columns:literal, $after:literal) => {
        concat!(
            $before,
            " SELECT ",
            $columns,
            " FROM json_each(?1) AS named JOIN _orama_dead_letters AS letter \
             ON letter.id = named.value ->> 0 AND letter.event = named.value ->> 1",
            $after
        )
    };
}

/// A part of the chosen dead letters.
#[derive(Debug, Clone, Default)]
pub struct DeadLetterPage {
    /// Only what comes after this page's [`DeadLetterList::next`].
    pub after: Option<u64>,
    /// How many at most.
    pub limit: u64,
    /// Whether to answer what the function got.
    pub with_input: bool,
}

#[derive(Deserialize)]
struct DeadLetterRow {
    event: String,
    function: String,
    kind: String,
    topic: String,
    at: u64,
    attempts: u32,
    failed_at: u64,
    error: String,
    size: u64,
}

impl From<DeadLetterRow> for DeadLetter {
    fn from(row: DeadLetterRow) -> Self {
        Self {
            event_id: row.event,
            function: row.function,
            key: Some(row.topic.clone()).filter(|key| !key.is_empty() && row.kind == "function"),
            topic: Some(row.topic).filter(|topic| !topic.is_empty() && row.kind != "function"),
            kind: row.kind,
            created_at: Timestamp(row.at),
            failed_at: Timestamp(row.failed_at),
            attempts: row.attempts,
            error: row.error,
            size: row.size,
            input: None,
            input_base64: None,
        }
    }
}

/// What becomes of dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Move {
    /// Their function gets them again.
    Retry,
    Discard,
}

fn chosen(function: &FunctionName, choice: &DeadLetterChoice) -> Vec<SqlValue> {
    let optional = |of: Option<&String>| of.map_or(SqlValue::Null, |of| text(of));
    let time = |of: Option<Timestamp>| of.map_or(SqlValue::Null, |at| integer(at.0));
    vec![
        text(function.as_str()),
        optional(choice.event_id.as_ref()),
        time(choice.since),
        time(choice.until),
        optional(choice.error.as_ref()),
    ]
}

/// The input of the function, from a row with all columns.
fn with_input(row: &serde_json::Value, namespace: &Namespace) -> Option<DeadLetter> {
    let letter = DeadLetterRow::deserialize(row).ok()?;
    let event = Event::deserialize(row).ok()?;
    let (input, input_base64) = text_or_base64(&event.given(namespace));
    Some(DeadLetter {
        input,
        input_base64,
        ..letter.into()
    })
}

impl Events {
    /// A page of the chosen dead letters of a function, newest first.
    pub async fn dead_letters(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        choice: &DeadLetterChoice,
        page: &DeadLetterPage,
    ) -> Result<DeadLetterList, ApiError> {
        #[derive(Deserialize)]
        struct Counts {
            dead: u64,
            dropped: u64,
        }
        let queue = &self.0.queue;
        let mut args = chosen(function, choice);
        args.push(integer(page.after.unwrap_or(u64::MAX)));
        args.push(integer(page.limit));
        let sql = match page.with_input {
            true => LISTED_WITH_INPUT,
            false => LISTED,
        };
        let found = queue.page::<serde_json::Value>(namespace, sql, args).await;
        let (rows, cut) = found.map_err(|error| database::api_error(&error))?;
        let read = |row: &serde_json::Value| match page.with_input {
            true => with_input(row, namespace),
            false => DeadLetterRow::deserialize(row).ok().map(Into::into),
        };
        let letters: Option<Vec<DeadLetter>> = rows.iter().map(read).collect();
        let dead_letters = letters.ok_or_else(unreadable)?;
        let last = rows.last().and_then(|row| row["id"].as_u64());
        let sql = "SELECT dead, dropped FROM _orama_event_counts WHERE function = ?1";
        let counts = queue.rows::<Counts>(namespace, sql, vec![text(function.as_str())]);
        let counts = counts.await.map_err(|error| database::api_error(&error))?;
        Ok(DeadLetterList {
            count: dead_letters.len(),
            next: last.filter(|_| cut || rows.len() as u64 == page.limit),
            total: counts.first().map(|counts| counts.dead),
            dropped: counts.first().map_or(0, |counts| counts.dropped),
            dead_letters,
        })
    }

    /// One dead letter, with the function's input.
    ///
    /// # Errors
    /// `NOT_FOUND`.
    pub async fn dead_letter(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        event: &str,
    ) -> Result<DeadLetter, ApiError> {
        let choice = DeadLetterChoice::one(event);
        let page = DeadLetterPage {
            limit: 1,
            with_input: true,
            after: None,
        };
        let found = self.dead_letters(namespace, function, &choice, &page);
        let letter = found.await?.dead_letters.pop();
        letter.ok_or_else(|| no_letter(event))
    }

    /// Queues the chosen dead letters of a function again, or deletes them. Returns how many. Those that come
    /// meanwhile are not among them.
    ///
    /// # Errors
    /// `NOT_FOUND` when one was named that does not exist; `RATE_LIMITED` when too many events wait. The message says
    /// how many were moved before.
    pub(crate) async fn move_dead_letters(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        choice: &DeadLetterChoice,
        to: Move,
    ) -> Result<u64, ApiError> {
        let mut moved = 0;
        let done = self.move_chosen(namespace, function, choice, to, &mut moved);
        if let Err(error) = done.await {
            let mut error = self.0.refused(&error);
            if moved > 0 {
                error.message = format!("{moved} dead letters were moved, then: {}", error.message);
            }
            return Err(error);
        }
        match &choice.event_id {
            Some(event) if moved == 0 => Err(no_letter(event)),
            _ => Ok(moved),
        }
    }

    async fn move_chosen(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        choice: &DeadLetterChoice,
        to: Move,
        moved: &mut u64,
    ) -> Result<(), SqlError> {
        #[derive(Deserialize)]
        struct Last {
            id: u64,
        }
        #[derive(Deserialize)]
        struct Letter {
            id: u64,
            event: String,
            size: u64,
        }
        let queue = &self.0.queue;
        let sql = "SELECT id FROM _orama_dead_letters WHERE function = ?1 ORDER BY id DESC LIMIT 1";
        let last = queue.rows::<Last>(namespace, sql, vec![text(function.as_str())]);
        let Some(Last { id: last }) = last.await?.pop() else {
            return Ok(());
        };
        let mut behind = 0;
        loop {
            let mut args = chosen(function, choice);
            args.extend([behind, last, MOVED_AT_ONCE.0 as u64].map(integer));
            let letters: Vec<Letter> = queue.rows(namespace, TO_MOVE, args).await?;
            let mut bytes = 0;
            let fit = letters.iter().take_while(|letter| {
                let is_first = bytes == 0;
                bytes += letter.size + 1;
                is_first || bytes <= MOVED_AT_ONCE.1
            });
            let batch: Vec<_> = fit.map(|letter| (letter.id, &letter.event)).collect();
            let Some((id, _)) = batch.last() else {
                return Ok(());
            };
            behind = *id;
            let named = text(&json!(batch).to_string());
            let mut ops = Vec::new();
            if to == Move::Retry {
                ops.extend(queued_again(&named, self.0.room(namespace)));
            }
            ops.push(platform_op(
                named_letters!(
                    "DELETE FROM _orama_dead_letters WHERE id IN (",
                    "letter.id",
                    ")"
                ),
                vec![named],
            ));
            let request_id = RequestId::random();
            let written = queue.change(namespace, &request_id, ops).await?;
            if let SqlOutcome::Committed(done) = written.outcome {
                *moved += done.last().map_or(0, |done| done.rows_affected);
            }
        }
    }
}

/// The statements that queue dead letters again, for all of them or for none.
fn queued_again(named: &SqlValue, room: Room) -> [SqlOp; 2] {
    let pending = platform_op(
        named_letters!(
            "UPDATE _orama_calls SET status = 'pending', ended_at = NULL, error = NULL WHERE id IN (",
            "letter.event",
            ")"
        ),
        vec![named.clone()],
    );
    let mut args = vec![named.clone(), integer(Timestamp::now().0)];
    let sql = match room {
        Room::OfFunction { bytes } => {
            args.extend([EVENTS_WAITING_MAX, bytes].map(integer));
            named_letters!(
                "INSERT INTO _orama_events \
                 (event, function, version, kind, source, topic, depth, calls, caller, at, due, attempts, input)",
                "CASE WHEN NOT EXISTS (SELECT 1 FROM _orama_event_counts AS c WHERE c.function = letter.function \
                 AND (c.waiting >= ?3 OR c.waiting_bytes >= ?4)) THEN letter.event END, function, version, kind, \
                 source, topic, depth, calls, caller, at, ?2, 0, input",
                ""
            )
        }
        Room::OfNamespace => {
            args.push(integer(EVENTS_UNCOUNTED_MAX));
            named_letters!(
                "INSERT INTO _orama_events \
                 (event, function, version, kind, source, topic, depth, calls, caller, at, due, attempts, input)",
                "CASE WHEN (SELECT waiting FROM _orama_queue WHERE id = 1) < ?3 THEN letter.event END, function, \
                 version, kind, source, topic, depth, calls, caller, at, ?2, 0, input",
                ""
            )
        }
    };
    [pending, platform_op(sql, args)]
}

impl Queue {
    /// Deletes the oldest dead letters of a function, which have together about this many bytes. Returns how many.
    pub(super) async fn drop_dead_letters(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        bytes: u64,
    ) -> Result<u64, SqlError> {
        #[derive(Deserialize)]
        struct Last {
            id: Option<u64>,
        }
        let found = self.rows::<Last>(
            namespace,
            "SELECT max(id) AS id FROM (SELECT id, sum(size) OVER (ORDER BY id) - size AS before FROM \
             (SELECT id, length(input) + length(error) + 256 AS size FROM _orama_dead_letters WHERE function = ?1 \
             ORDER BY id LIMIT ?2 / 256 + 1)) WHERE before < ?2",
            vec![text(function.as_str()), integer(bytes)],
        );
        let Some(last) = found.await?.pop().and_then(|last| last.id) else {
            return Ok(0);
        };
        let args = vec![text(function.as_str()), integer(last)];
        // The count comes first, so that a repeated transaction does not count them again.
        let ops = vec![
            platform_op(
                "UPDATE _orama_event_counts SET dropped = dropped + (SELECT count(*) FROM _orama_dead_letters \
                 WHERE function = ?1 AND id <= ?2) WHERE function = ?1",
                args.clone(),
            ),
            platform_op(
                "DELETE FROM _orama_dead_letters WHERE function = ?1 AND id <= ?2",
                args,
            ),
        ];
        let written = self.change(namespace, &RequestId::random(), ops).await?;
        Ok(match written.outcome {
            SqlOutcome::Committed(done) => done.last().map_or(0, |done| done.rows_affected),
            SqlOutcome::RolledBack { .. } => 0,
        })
    }
}

fn unreadable() -> ApiError {
    errors::unexpected("a dead letter cannot be read")
}

fn no_letter(event: &str) -> ApiError {
    ApiError::not_found(format!("Dead letter not found: {event:?}"))
}
