//! Lists, retries and discards dead letters.

use orama_proto::api::events::{DeadLetter, DeadLetterChoice, DeadLetterList, MatchingDeadLetters};
use orama_proto::invocation::Trigger;
use orama_proto::limits::EVENTS_WAITING_MAX;
use orama_proto::sql::{SqlError, SqlValue};
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, RequestId, Timestamp};
use serde::Deserialize;
use serde_json::json;

use super::Queue;
use super::event::{Event, text_or_base64};
use super::guard::{Guard, Transaction, WriteError};
use super::statements::insert_events;
use super::subject::Subject;
use crate::database;
use crate::database::tables::{IntoSqlValue, params, platform_op};
use crate::errors;

/// The maximum count and bytes of dead letters that one transaction moves. A single dead letter may be larger.
const BATCH_MAX: (usize, u64) = (1_000, 4 << 20);

/// A query of the selected dead letters of a function. [`filter_args`] returns `?1` to `?5`.
macro_rules! select_letters {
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

const LIST: &str = select_letters!(
    "id, event, function, kind, topic, at, attempts, failed_at, error, length(input) AS size",
    "id < ?6 ORDER BY id DESC LIMIT ?7"
);
const LIST_WITH_INPUT: &str = select_letters!(
    "id, event, function, version, kind, source, topic, depth, calls, caller, at, attempts, input, failed_at, \
     error, length(input) AS size",
    "id < ?6 ORDER BY id DESC LIMIT ?7"
);
const NEXT_BATCH: &str = select_letters!(
    "id, event, length(input) AS size",
    "id > ?6 AND id <= ?7 ORDER BY id LIMIT ?8"
);

const COUNT: &str = select_letters!(
    "count(*) AS count, ifnull(max(failed_at) + 1, 0) AS until",
    "kind IS NOT ?6"
);

/// The dead letters in `?1`, which has pairs of a row's id and its event.
macro_rules! letters_by_id {
    ($before:expr, $columns:literal, $after:literal) => {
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

/// Selects a page of dead letters.
#[derive(Debug, Clone, Default)]
pub struct DeadLetterPage {
    /// The previous page's [`DeadLetterList::next`].
    pub after: Option<u64>,
    /// The maximum number of dead letters.
    pub limit: u64,
    /// Whether to include the function's input.
    pub with_input: bool,
    /// Whether to count the selected dead letters of all pages.
    pub with_count: bool,
}

#[derive(Deserialize)]
struct DeadLetterRow {
    event: String,
    function: String,
    kind: Trigger,
    topic: String,
    at: u64,
    attempts: u32,
    failed_at: u64,
    error: String,
    size: u64,
}

impl From<DeadLetterRow> for DeadLetter {
    fn from(row: DeadLetterRow) -> Self {
        let subject = Subject::from_columns(row.kind, &row.topic);
        Self {
            event_id: row.event,
            function: row.function,
            key: subject.key().map(str::to_owned),
            topic: subject.destination().map(str::to_owned),
            kind: row.kind.as_str().to_owned(),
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

/// The action that removes dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Move {
    /// Queues them again.
    Retry,
    Discard,
}

fn filter_args(function: &FunctionName, filter: &DeadLetterChoice) -> Vec<SqlValue> {
    params![
        function,
        filter.event_id.as_ref(),
        filter.since,
        filter.until,
        filter.error.as_ref()
    ]
}

/// Builds a dead letter that includes the function's input, from a row with all columns.
fn with_input(row: &serde_json::Value, namespace: &Namespace) -> Option<DeadLetter> {
    let letter = DeadLetterRow::deserialize(row).ok()?;
    let event = Event::deserialize(row).ok()?;
    let (input, input_base64) = text_or_base64(&event.function_input(namespace));
    Some(DeadLetter {
        input,
        input_base64,
        ..letter.into()
    })
}

impl Queue {
    /// A page of the selected dead letters of a function, newest first.
    pub async fn dead_letters(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        filter: &DeadLetterChoice,
        page: &DeadLetterPage,
    ) -> Result<DeadLetterList, ApiError> {
        #[derive(Deserialize)]
        struct Counts {
            dead: u64,
            dropped: u64,
        }

        let mut args = filter_args(function, filter);
        args.extend(params![page.after.unwrap_or(u64::MAX), page.limit]);
        let sql = if page.with_input {
            LIST_WITH_INPUT
        } else {
            LIST
        };
        let query = self.page::<serde_json::Value>(namespace, sql, args).await;
        let (rows, is_truncated) = query.map_err(|error| database::api_error(&error))?;
        let parse_row = |row: &serde_json::Value| {
            if page.with_input {
                with_input(row, namespace)
            } else {
                DeadLetterRow::deserialize(row).ok().map(Into::into)
            }
        };
        let letters: Option<Vec<DeadLetter>> = rows.iter().map(parse_row).collect();
        let unreadable = || errors::unexpected("a dead letter cannot be read");
        let dead_letters = letters.ok_or_else(unreadable)?;
        let last = rows.last().and_then(|row| row["id"].as_u64());
        let sql = "SELECT dead, dropped FROM _orama_event_counts WHERE function = ?1";
        let counts = self
            .rows::<Counts>(namespace, sql, params![function])
            .await
            .map_err(|error| database::api_error(&error))?;
        let mut matching = None;
        if page.with_count {
            matching = Some(self.matching(namespace, function, filter, None).await?);
        }
        Ok(DeadLetterList {
            matching,
            count: dead_letters.len(),
            next: last.filter(|_| is_truncated || rows.len() as u64 == page.limit),
            total: counts.first().map(|counts| counts.dead),
            dropped: counts.first().map_or(0, |counts| counts.dropped),
            dead_letters,
        })
    }

    /// Counts the selected dead letters, other than those of the kind `except`.
    async fn matching(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        filter: &DeadLetterChoice,
        except: Option<Trigger>,
    ) -> Result<MatchingDeadLetters, ApiError> {
        #[derive(Deserialize)]
        struct Row {
            count: u64,
            until: u64,
        }
        let mut args = filter_args(function, filter);
        args.extend(params![except.map(Trigger::as_str)]);
        let row: Option<Row> = self.api_rows(namespace, COUNT, args).await?.pop();
        let row = row.ok_or_else(errors::internal)?;
        Ok(MatchingDeadLetters {
            count: row.count,
            until: Timestamp(row.until),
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
        let filter = DeadLetterChoice::one(event);
        let page = DeadLetterPage {
            limit: 1,
            with_input: true,
            ..DeadLetterPage::default()
        };
        let query = self.dead_letters(namespace, function, &filter, &page);
        let letter = query.await?.dead_letters.pop();
        letter.ok_or_else(|| not_found_error(event))
    }

    /// Retries or discards the selected dead letters of a function, and returns their count. Dead letters that arrive
    /// in the meantime are left alone.
    ///
    /// # Errors
    /// `NOT_FOUND` if a dead letter was selected by id and does not exist; `CONFLICT` if `if_count` does not hold;
    /// `RATE_LIMITED` if the queue is full. The message says how many were moved before the error.
    async fn move_dead_letters(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        filter: &DeadLetterChoice,
        action: Move,
    ) -> Result<u64, ApiError> {
        if let Some(expected) = filter.if_count {
            let count = self
                .matching(namespace, function, filter, None)
                .await?
                .count;
            if count != expected {
                let message = format!(
                    "the number of matching dead letters is now {count}, not {expected}; nothing was changed"
                );
                return Err(ApiError::new(ErrorCode::Conflict, message));
            }
        }
        let mut moved = 0;
        let done = self.move_in_batches(namespace, function, filter, action, &mut moved);
        if let Err(error) = done.await {
            let mut error = self.rejected(&error);
            if moved > 0 {
                error.message = format!("{moved} dead letters were moved, then: {}", error.message);
            }
            return Err(error);
        }
        match &filter.event_id {
            Some(event) if moved == 0 => Err(not_found_error(event)),
            _ => Ok(moved),
        }
    }

    async fn move_in_batches(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        filter: &DeadLetterChoice,
        action: Move,
        moved: &mut u64,
    ) -> Result<(), WriteError> {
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

        let sql = "SELECT id FROM _orama_dead_letters WHERE function = ?1 ORDER BY id DESC LIMIT 1";
        let last = self.rows::<Last>(namespace, sql, params![function]);
        let Some(Last { id: last }) = last.await?.pop() else {
            return Ok(());
        };
        let mut cursor = 0_u64;
        loop {
            let mut args = filter_args(function, filter);
            args.extend(params![cursor, last, BATCH_MAX.0]);
            let letters: Vec<Letter> = self.rows(namespace, NEXT_BATCH, args).await?;
            let mut bytes = 0;
            let within_limit = letters.iter().take_while(|letter| {
                let is_first = bytes == 0;
                bytes += letter.size + 1;
                is_first || bytes <= BATCH_MAX.1
            });
            let batch: Vec<_> = within_limit
                .map(|letter| (letter.id, &letter.event))
                .collect();
            let Some((id, _)) = batch.last() else {
                return Ok(());
            };
            cursor = *id;
            let ids = json!(batch).into_sql_value();
            let mut transaction = Transaction::default();
            if action == Move::Retry {
                requeue(&ids, self.max_bytes(namespace), &mut transaction);
            }
            transaction.push(platform_op(
                letters_by_id!(
                    "DELETE FROM _orama_dead_letters WHERE id IN (",
                    "letter.id",
                    ")"
                ),
                vec![ids],
            ));
            let request_id = RequestId::random();
            let done = self
                .change_guarded(namespace, &request_id, transaction)
                .await?;
            *moved += done.last().map_or(0, |done| done.rows_affected);
        }
    }

    /// Queues the selected dead letters of a function again, and returns their count.
    ///
    /// # Errors
    /// `NOT_FOUND`, `RATE_LIMITED`; `CONFLICT` if the function is deleted.
    pub async fn retry_dead_letters(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        choice: &DeadLetterChoice,
    ) -> Result<u64, ApiError> {
        self.meta.catch_up().await?;
        // The events of a deleted function are dropped, except messages of named queues, which go to the new consumer.
        if self.meta.versions(namespace, function).is_none() {
            let others = self.matching(namespace, function, choice, Some(Trigger::Queue));
            if others.await?.count > 0 {
                let message = format!(
                    "function {function} is deleted, so its dead letters stay; deploy it again before you retry them"
                );
                return Err(ApiError::new(ErrorCode::Conflict, message));
            }
        }
        self.move_dead_letters(namespace, function, choice, Move::Retry)
            .await
    }

    /// Deletes the selected dead letters of a function, and returns their count.
    ///
    /// # Errors
    /// `NOT_FOUND`.
    pub async fn discard_dead_letters(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        choice: &DeadLetterChoice,
    ) -> Result<u64, ApiError> {
        self.move_dead_letters(namespace, function, choice, Move::Discard)
            .await
    }

    /// How many more bytes of dead letters a function can have before its oldest are deleted.
    pub(crate) async fn dead_letter_room(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
    ) -> Result<u64, SqlError> {
        #[derive(Deserialize)]
        struct Used {
            dead_bytes: u64,
        }
        let sql = "SELECT dead_bytes FROM _orama_event_counts WHERE function = ?1";
        let query = self.rows::<Used>(namespace, sql, params![function]);
        let used = query.await?.pop().map_or(0, |used| used.dead_bytes);
        Ok(self.max_bytes(namespace).saturating_sub(used))
    }

    /// Deletes about `bytes` of a function's oldest dead letters, and returns their count.
    pub(crate) async fn drop_dead_letters(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        bytes: u64,
    ) -> Result<u64, SqlError> {
        #[derive(Deserialize)]
        struct Last {
            id: Option<u64>,
        }
        let query = self.rows::<Last>(
            namespace,
            "SELECT max(id) AS id FROM (SELECT id, sum(size) OVER (ORDER BY id) - size AS before FROM \
             (SELECT id, length(input) + length(error) + 256 AS size FROM _orama_dead_letters WHERE function = ?1 \
             ORDER BY id LIMIT ?2 / 256 + 1)) WHERE before < ?2",
            params![function, bytes],
        );
        let Some(last) = query.await?.pop().and_then(|last| last.id) else {
            return Ok(0);
        };
        let args = params![function, last];
        // Count the rows just before deleting them, so that a retried transaction adds nothing to `dropped`.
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
        let done = self.change(namespace, &RequestId::random(), ops).await?;
        Ok(done.last().map_or(0, |done| done.rows_affected))
    }
}

/// Adds the statements that queue dead letters again.
fn requeue(ids: &SqlValue, max_bytes: u64, transaction: &mut Transaction) {
    let pending = platform_op(
        letters_by_id!(
            "UPDATE _orama_calls SET status = 'pending', ended_at = NULL, error = NULL WHERE id IN (",
            "letter.event",
            ")"
        ),
        vec![ids.clone()],
    );
    let sql = letters_by_id!(
        insert_events!(),
        "CASE WHEN NOT EXISTS (SELECT 1 FROM _orama_event_counts AS c WHERE c.function = letter.function \
         AND (c.waiting >= ?3 OR c.waiting_bytes >= ?4)) THEN letter.event END, function, version, kind, \
         source, topic, depth, calls, caller, at, ?2, 0, input",
        ""
    );
    let args = params![ids.clone(), Timestamp::now(), EVENTS_WAITING_MAX, max_bytes];
    transaction.push(pending);
    transaction.push_guard(Guard::QueueCapacity, platform_op(sql, args));
}

fn not_found_error(event: &str) -> ApiError {
    ApiError::not_found(format!("Dead letter not found: {event:?}"))
}
