//! An object's keys, its alarm, and what commits with them.

use std::cell::Cell;
use std::fmt::Display;
use std::time::{Duration, SystemTime};

use super::event_loop;
use super::messages::{split_u32, UNKNOWN_MESSAGE};
use super::values::{pack, unpack, FromJson};
use crate::db::{self, Arg};
use crate::durable::text;
use crate::host::{self, call, take_if_found, take_optional_result, take_result};
use crate::{object, Error, Json, Result};

// The operations of `durable_transaction`.
const BEGIN: u32 = 0;
const COMMIT: u32 = 2;
const ROLL_BACK: u32 = 3;

// The kinds of `durable_commit_with`.
const STATEMENTS: u32 = 0;
const MESSAGES: u32 = 1;

thread_local! {
    static OPEN_TRANSACTIONS: Cell<u32> = const { Cell::new(0) };
}

pub(super) fn in_transaction() -> bool {
    OPEN_TRANSACTIONS.get() > 0
}

/// A running Durable Object: its identity, storage, alarm and sockets.
#[derive(Debug, Clone)]
pub struct Object {
    /// 64 hexadecimal digits.
    pub id: String,
    /// The name from which the id was derived.
    pub name: Option<String>,
    pub(super) has_alarm_handler: bool,
}

/// Selects the keys of [`Object::list`]. An empty string leaves an option unset.
#[derive(Debug, Clone, Copy, Default)]
pub struct ListOptions<'a> {
    /// The beginning of all keys.
    pub prefix: &'a str,
    /// The lowest key.
    pub start: &'a str,
    /// The first key after the range.
    pub end: &'a str,
    /// The largest number of entries.
    pub limit: Option<u32>,
    /// Lists the same range from its end.
    pub reverse: bool,
}

impl Object {
    pub(super) fn new(description: &Json) -> Self {
        Self {
            id: text(&description["id"]),
            name: description["name"].as_str().map(str::to_owned),
            has_alarm_handler: false,
        }
    }

    /// The value of a key.
    pub fn get<T: FromJson>(&self, key: &str) -> Result<Option<T>> {
        let value = take_if_found("get", call!(durable_get(key)))?
            .map(|packed| unpack("the stored value", &packed))
            .transpose();
        value.map_err(|problem| Error::new("get", problem))
    }

    /// Stores a value as JSON. It fails like [`Json::encode`].
    pub fn put(&self, key: &str, value: impl Into<Json>) -> Result<()> {
        let packed = pack("put", &value.into())?;
        let (code, problem) = match call!(durable_put(key, packed)) {
            0 => return Ok(()),
            1 => (
                "STORAGE_QUOTA_EXCEEDED",
                "the namespace's storage for Durable Objects is full",
            ),
            2 => (
                "PAYLOAD_TOO_LARGE",
                "the writes that commit together are too large",
            ),
            _ => ("PAYLOAD_TOO_LARGE", "the key or the value is too large"),
        };
        Err(Error::with_code("put", code, problem))
    }

    /// Deletes a key, and returns whether it existed.
    pub fn delete(&self, key: &str) -> bool {
        call!(durable_delete(key)) == 1
    }

    /// Deletes all keys and the alarm. It is not allowed in a transaction.
    pub fn delete_all(&self) -> Result<()> {
        if in_transaction() {
            let problem = "it is not allowed in a transaction";
            return Err(Error::invalid("delete all", problem));
        }
        call!(durable_delete_all());
        Ok(())
    }

    /// Keys and values, in the order of the keys' bytes.
    pub fn list<T: FromJson>(&self, options: ListOptions<'_>) -> Result<Vec<(String, T)>> {
        let reverse = u32::from(options.reverse);
        list(options, |start, end, limit| {
            let batch = take_optional_result(call!(durable_list(start, end; limit, reverse)));
            batch.ok_or_else(|| host::failure("list"))
        })
    }

    /// Runs `change`, and undoes its writes, its alarm and its `commit_with` if it returns an error. Messages to sockets
    /// are not undone. Transactions nest. They cannot wait for anything outside the object: a stub returns an error, and
    /// calls such as `fetch` and `db::query` reset the object.
    pub fn transaction<T, E>(
        &self,
        change: impl FnOnce() -> std::result::Result<T, E>,
    ) -> std::result::Result<T, E> {
        // SAFETY: it takes no pointer.
        let run = |operation| unsafe { host::durable_transaction(operation) };
        run(BEGIN);
        let outer = OPEN_TRANSACTIONS.replace(OPEN_TRANSACTIONS.get() + 1);
        let result = change();
        OPEN_TRANSACTIONS.set(outer);
        run(if result.is_ok() { COMMIT } else { ROLL_BACK });
        result
    }

    /// The time of the alarm, if one is set.
    pub fn get_alarm(&self) -> Option<SystemTime> {
        let milliseconds = u64::try_from(call!(durable_get_alarm())).ok()?;
        Some(SystemTime::UNIX_EPOCH + Duration::from_millis(milliseconds))
    }

    /// Sets or moves the object's only alarm. A time in the past runs it at once.
    pub fn set_alarm(&self, at: SystemTime) -> Result<()> {
        if !self.has_alarm_handler {
            return Err(Error::invalid(
                "set alarm",
                "the class has no alarm handler",
            ));
        }
        let since_epoch = at.duration_since(SystemTime::UNIX_EPOCH);
        let milliseconds = since_epoch.unwrap_or_default().as_millis();
        // SAFETY: it takes no pointer.
        unsafe { host::durable_set_alarm(milliseconds.try_into().unwrap_or(i64::MAX)) };
        Ok(())
    }

    /// Cancels the alarm.
    pub fn delete_alarm(&self) {
        // SAFETY: it takes no pointer.
        unsafe { host::durable_set_alarm(-1) }
    }

    /// Adds a statement for the namespace's database to the object's next commit: it and the object's writes all happen,
    /// or none. It returns nothing. If it fails, the object is reset to its last commit.
    pub fn commit_with(&self, sql: &str, args: &[Arg]) -> Result<()> {
        let sql = Json::from(sql);
        let args = db::list("commit with", args)?;
        let request = format!(r#"[{{"sql":{sql},"args":{args},"exact":true}}]"#);
        commit_with(STATEMENTS, &request)
    }

    /// Like [`Self::commit_with`], for a message to a queue. The delay is rounded up to seconds.
    pub fn commit_with_message(
        &self,
        queue: &str,
        body: impl Into<Json>,
        delay: Duration,
    ) -> Result<()> {
        let seconds = u32::try_from(delay.as_nanos().div_ceil(1_000_000_000)).unwrap_or(u32::MAX);
        let body = body.into().encode_for("commit with")?;
        let message = Json::Array(vec![format!("json:{body}").into(), seconds.into()]);
        let request = object! { "queue": queue, "messages": [message] };
        commit_with(MESSAGES, &request.to_string())
    }

    /// Resets the object. The handler's uncommitted writes are discarded, except for a [`Self::delete_all`]. Its sockets
    /// close, and all running and queued calls fail with the reason.
    pub fn abort(&self, reason: impl Display) -> ! {
        event_loop::abort(&reason.to_string())
    }
}

fn commit_with(kind: u32, json: &str) -> Result<()> {
    // SAFETY: the platform reads the JSON before it returns, and nothing else.
    let problem =
        take_result(unsafe { host::durable_commit_with(kind, json.as_ptr(), json.len()) });
    if problem.is_empty() {
        return Ok(());
    }
    host::check_last_error("commit with")?;
    Err(Error::new("commit with", String::from_utf8_lossy(&problem)))
}

/// `batch` is `durable_list`, with a start, an end and a limit.
pub(super) fn list<T: FromJson>(
    options: ListOptions<'_>,
    batch: impl Fn(&[u8], &[u8], u32) -> Result<Vec<u8>>,
) -> Result<Vec<(String, T)>> {
    let damaged = || Error::new("list", UNKNOWN_MESSAGE);
    let mut start = options.start.max(options.prefix).as_bytes().to_vec();
    let mut end = options.prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        // No byte of UTF-8 is 255, so this cannot overflow.
        *last += 1;
    }
    if end.is_empty() || (!options.end.is_empty() && options.end.as_bytes() < end.as_slice()) {
        end = options.end.into();
    }
    let mut remaining = options.limit.unwrap_or(u32::MAX);
    let mut entries = Vec::new();
    while remaining > 0 && (end.is_empty() || start < end) {
        let data = batch(&start, &end, remaining)?;
        let (has_more, mut rest) = data.split_first().ok_or_else(damaged)?;
        let mut last = None;
        while !rest.is_empty() {
            let key = take_field(&mut rest).ok_or_else(damaged)?;
            let value = take_field(&mut rest).ok_or_else(damaged)?;
            let value =
                unpack("a stored value", value).map_err(|problem| Error::new("list", problem))?;
            entries.push((String::from_utf8_lossy(key).into_owned(), value));
            remaining = remaining.saturating_sub(1);
            last = Some(key);
        }
        match last.filter(|_| *has_more == 1) {
            Some(key) if !options.reverse => start = [key, &[0]].concat(),
            // Nothing comes before the empty key, and as an end it would mean "unbounded".
            None | Some([]) => break,
            Some(key) => end = key.to_vec(),
        }
    }
    Ok(entries)
}

fn take_field<'a>(data: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = split_u32(data)?;
    *data = rest.get(length as usize..)?;
    rest.get(..length as usize)
}
