//! The SQL database that all functions of the namespace share.
//!
//! ```no_run
//! # fn main() -> orama_fn::Result<()> {
//! use orama_fn::{args, db};
//!
//! db::exec("INSERT INTO users (name, age) VALUES (?, ?)", args!["Ada", 36])?;
//! for user in db::query("SELECT name FROM users WHERE age > ?", args![18])? {
//!     let name: String = user.get("name")?;
//! }
//! # Ok(()) }
//! ```

mod interactive;

use std::time::Duration;

use crate::host::{call, take_json};
use crate::json::{not_finite, to_f32};
use crate::{base64, Error, Json, Result};
pub use interactive::{begin, begin_read_only, Transaction};

/// A statement argument: a number, a string, bytes, a `bool`, or `None` for NULL. A value that would
/// change, such as NaN, fails the statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Arg(std::result::Result<String, String>);

/// The arguments of a statement: `args![id, "text", None::<i64>]`.
#[macro_export]
macro_rules! args {
    ($($arg:expr),* $(,)?) => { (&[$($crate::db::Arg::from($arg)),*] as &[$crate::db::Arg]) };
}

macro_rules! arg {
    ($($type:ty => $make:expr;)*) => {
        $(impl From<$type> for Arg {
            fn from(value: $type) -> Self {
                Self(Ok($make(value)))
            }
        })*
    };
}

arg! {
    bool => |value: bool| value.to_string();
    i8 => |value: i8| value.to_string();
    i16 => |value: i16| value.to_string();
    i32 => |value: i32| value.to_string();
    i64 => |value: i64| value.to_string();
    isize => |value: isize| value.to_string();
    u8 => |value: u8| value.to_string();
    u16 => |value: u16| value.to_string();
    u32 => |value: u32| value.to_string();
    // The database rejects integers outside the i64 range.
    u64 => |value: u64| value.to_string();
    usize => |value: usize| value.to_string();
    &str => |value: &str| Json::from(value).to_string();
    String => |value: String| Json::from(value).to_string();
    &[u8] => |value: &[u8]| format!(r#"{{"blob":"{}"}}"#, base64::encode(value));
    Vec<u8> => |value: Vec<u8>| format!(r#"{{"blob":"{}"}}"#, base64::encode(&value));
}

macro_rules! float_arg {
    ($($type:ty),*) => {
        $(impl From<$type> for Arg {
            fn from(value: $type) -> Self {
                // `Debug` prints a decimal point, without which the value would be stored as an INTEGER.
                let text = value.is_finite().then(|| format!("{value:?}"));
                Self(text.ok_or_else(|| not_finite(value.into())))
            }
        })*
    };
}
float_arg!(f32, f64);

/// Stored as its text.
impl From<Json> for Arg {
    fn from(value: Json) -> Self {
        value
            .encode()
            .map_or_else(|error| Self(Err(error.message)), Self::from)
    }
}

impl<T: Clone + Into<Arg>> From<&T> for Arg {
    fn from(value: &T) -> Self {
        value.clone().into()
    }
}

impl<T: Into<Arg>> From<Option<T>> for Arg {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self(Ok("null".into())), Into::into)
    }
}

pub(crate) fn list(call: &str, args: &[Arg]) -> Result<String> {
    let args: std::result::Result<Vec<&str>, _> = args.iter().map(|arg| arg.0.as_deref()).collect();
    let args = args.map_err(|problem| Error::invalid(call, problem))?;
    Ok(format!("[{}]", args.join(",")))
}

/// A row of a query.
#[derive(Debug, Clone, PartialEq)]
pub struct Row(Json);

impl Row {
    #[cfg(all(test, feature = "serde"))]
    pub(crate) fn new(row: Json) -> Self {
        Self(row)
    }

    /// Returns the value of a column. Use an `Option` for a nullable column.
    pub fn get<T: FromColumn>(&self, column: &str) -> Result<T> {
        let found = self.0.fields().iter().find(|(name, _)| name == column);
        let Some((_, value)) = found else {
            return Err(Error::new("query", format!("there is no column {column}")));
        };
        T::from_column(value).ok_or_else(|| {
            let target_type = std::any::type_name::<T>();
            Error::new(
                "query",
                format!("column {column}: {value} does not fit into {target_type}"),
            )
        })
    }

    /// The row as an object. A BLOB is `{"blob":"BASE64"}`.
    pub fn json(&self) -> &Json {
        &self.0
    }
}

/// A type that a column value can be converted to.
pub trait FromColumn: Sized {
    /// Returns `None` if the value cannot be converted.
    fn from_column(value: &Json) -> Option<Self>;
}

macro_rules! column {
    ($($type:ty => $take:expr;)*) => {
        $(impl FromColumn for $type {
            fn from_column(value: &Json) -> Option<Self> {
                $take(value)
            }
        })*
    };
}

column! {
    i8 => |value: &Json| integer(value)?.try_into().ok();
    i16 => |value: &Json| integer(value)?.try_into().ok();
    i32 => |value: &Json| integer(value)?.try_into().ok();
    i64 => integer;
    isize => |value: &Json| integer(value)?.try_into().ok();
    u8 => |value: &Json| integer(value)?.try_into().ok();
    u16 => |value: &Json| integer(value)?.try_into().ok();
    u32 => |value: &Json| integer(value)?.try_into().ok();
    u64 => |value: &Json| integer(value)?.try_into().ok();
    usize => |value: &Json| integer(value)?.try_into().ok();
    f32 => to_f32;
    f64 => Json::as_f64;
    bool => |value: &Json| match integer(value) {
        Some(0) => Some(false),
        Some(1) => Some(true),
        _ => None,
    };
    String => |value: &Json| String::from_utf8(bytes(value)?).ok();
    Vec<u8> => bytes;
    // A text that is JSON.
    Json => |value: &Json| Json::parse(&bytes(value)?).ok();
}

/// An INTEGER, or a whole REAL such as a result of `round()`.
pub(crate) fn integer(value: &Json) -> Option<i64> {
    match *value {
        Json::Real(real) if real.fract() == 0.0 && real.abs() < 2f64.powi(63) => Some(real as i64),
        _ => value.as_i64(),
    }
}

/// The bytes of a text or a BLOB.
pub(crate) fn bytes(value: &Json) -> Option<Vec<u8>> {
    match value.as_str() {
        Some(text) => Some(text.into()),
        None => base64::decode(value["blob"].as_str()?),
    }
}

impl<T: FromColumn> FromColumn for Option<T> {
    fn from_column(value: &Json) -> Option<Self> {
        match value {
            Json::Null => Some(None),
            value => T::from_column(value).map(Some),
        }
    }
}

/// The result of a statement.
#[derive(Debug, Clone, PartialEq)]
pub struct Done {
    /// The number of changed rows.
    pub rows_affected: i64,
    /// The rowid of the last row that was inserted.
    pub last_insert_id: i64,
    /// The rows of a query or of a `RETURNING` clause.
    pub rows: Vec<Row>,
}

/// Runs a read-only statement and returns its rows.
pub fn query(sql: &str, args: &[Arg]) -> Result<Vec<Row>> {
    let ops = operations("query", "", &[(sql, args)])?;
    Ok(only_result("query", call!(db_query_batch(ops)))?.rows)
}

/// Runs a write statement, such as INSERT, UPDATE, DELETE or CREATE TABLE.
pub fn exec(sql: &str, args: &[Arg]) -> Result<Done> {
    let ops = operations("exec", WRITES, &[(sql, args)])?;
    only_result("exec", call!(db_transaction(ops)))
}

/// Runs the statements in order, atomically. Queries see the writes of earlier statements.
///
/// ```no_run
/// # use orama_fn::{args, db};
/// let mut statements = Vec::new();
/// for id in [1, 2, 3] {
///     statements.push(("UPDATE beds SET free = 1 WHERE id = ?", args![id].to_vec()));
/// }
/// db::transaction(&statements)?;
/// # Ok::<(), orama_fn::Error>(())
/// ```
pub fn transaction<A: AsRef<[Arg]>>(statements: &[(&str, A)]) -> Result<Vec<Done>> {
    let ops = operations("transaction", WRITES, statements)?;
    results(&mut envelope("transaction", call!(db_transaction(ops)))?)
}

/// The read consistency of a [`snapshot`]. The default sees all committed writes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Freshness<'a> {
    /// `weak` or `none` for faster, possibly stale reads. Empty sees all committed writes.
    pub consistency: &'a str,
    /// With `none`, rejects a replica whose last contact with the leader is older than this.
    pub max_age: Option<Duration>,
    /// With `none`, rejects a replica that has not yet applied all the writes that it has received.
    pub strict: bool,
}

/// Runs queries against one consistent snapshot of the database, and returns the rows of each.
///
/// ```no_run
/// # use orama_fn::{args, db};
/// let queries = [
///     ("SELECT sum(cents) AS sum FROM accounts", args![]),
///     ("SELECT count(*) AS count FROM accounts WHERE cents < ?", args![0]),
/// ];
/// let [sums, debtors] = &db::snapshot(db::Freshness::default(), &queries)?[..] else {
///     return Ok(());
/// };
/// # Ok::<(), orama_fn::Error>(())
/// ```
pub fn snapshot<A: AsRef<[Arg]>>(
    freshness: Freshness<'_>,
    queries: &[(&str, A)],
) -> Result<Vec<Vec<Row>>> {
    let mut options = String::new();
    if !freshness.consistency.is_empty() {
        options += &format!(r#""consistency":{},"#, Json::from(freshness.consistency));
    }
    if let Some(age) = freshness.max_age {
        options += &format!(r#""freshness":"{}ms","#, age.as_millis().max(1));
    }
    if freshness.strict {
        options += r#""freshness_strict":true,"#;
    }
    let request = format!("{{{options}{}", &operations("snapshot", "", queries)?[1..]);
    let mut response = envelope("snapshot", call!(db_query_batch(request)))?;
    let rows = |(index, result): (usize, Json)| {
        check_error(&format!("snapshot, statement {}", index + 1), &result)?;
        Ok(statement_result(result)?.rows)
    };
    let results = response.take_items("results").into_iter();
    results.enumerate().map(rows).collect()
}

/// The result of [`exec_and_publish`].
#[derive(Debug, Clone, PartialEq)]
pub struct Committed {
    /// The result of each statement.
    pub results: Vec<Done>,
    /// A number that increases with each call.
    pub seq: i64,
}

/// Runs the statements like [`transaction`] and publishes a message atomically with the commit.
pub fn exec_and_publish<A: AsRef<[Arg]>>(
    topic: &str,
    message: impl AsRef<[u8]>,
    statements: &[(&str, A)],
) -> Result<Committed> {
    let ops = operations("exec and publish", WRITES, statements)?;
    let request = format!(r#"{{"literal":true,{}"#, &ops[1..]);
    commit_and_publish(&request, topic, message.as_ref())
}

fn commit_and_publish(ops: &str, topic: &str, message: &[u8]) -> Result<Committed> {
    let mut response = envelope(
        "exec and publish",
        call!(exec_and_publish(ops, topic, message)),
    )?;
    if let Some(problem) = response["publish_error"].as_str() {
        let text = format!("the statements are committed, the message is not sent: {problem}");
        return Err(Error::new("exec and publish", text));
    }
    Ok(Committed {
        results: results(&mut response)?,
        seq: response["seq"].as_i64().unwrap_or_default(),
    })
}

/// Like [`exec_and_publish`] for a JSON object. It sets the field `seq` to the sequence number.
pub fn exec_and_publish_json<A: AsRef<[Arg]>>(
    topic: &str,
    message: &Json,
    statements: &[(&str, A)],
) -> Result<Committed> {
    let Json::Object(fields) = message else {
        return Err(Error::invalid(
            "exec and publish",
            "the message must be a JSON object",
        ));
    };
    let mut template = String::from("{");
    for (name, value) in fields.iter().filter(|(name, _)| name != "seq") {
        let value = value.encode_for("exec and publish")?;
        // The node replaces each `{{seq}}`. In JSON, one can only be part of a string, where an escape means the same.
        template += &format!("{}:{value},", Json::from(name)).replace("{{seq}}", r"{\u007bseq}}");
    }
    template += r#""seq":{{seq}}}"#;
    let ops = operations("exec and publish", WRITES, statements)?;
    commit_and_publish(&ops, topic, template.as_bytes())
}

/// The kind of a statement that may both read and write.
pub(crate) const WRITES: &str = r#""kind":"exec","#;

pub(crate) fn operations<A: AsRef<[Arg]>>(
    call: &str,
    kind: &str,
    statements: &[(&str, A)],
) -> Result<String> {
    let op = |(sql, args): &(&str, A)| {
        let sql = Json::from(*sql);
        let args = list(call, args.as_ref())?;
        Ok(format!(r#"{{{kind}"sql":{sql},"args":{args}}}"#))
    };
    let ops = statements.iter().map(op).collect::<Result<Vec<_>>>()?;
    Ok(format!(r#"{{"exact_ops":[{}]}}"#, ops.join(",")))
}

/// Decodes a response, which may be an error.
fn envelope(call: &str, result: u64) -> Result<Json> {
    let response = take_json(call, result)?;
    check_error(call, &response).map(|()| response)
}

/// Decodes the response to a request with one statement.
fn only_result(call: &str, result: u64) -> Result<Done> {
    let response = take_json(call, result)?;
    error_in(call, &response)?;
    error_in(call, &response["results"][0])?;
    first_result(response)
}

fn results(response: &mut Json) -> Result<Vec<Done>> {
    let results = response.take_items("results").into_iter();
    results.map(statement_result).collect()
}

fn first_result(mut response: Json) -> Result<Done> {
    let first = response.take_items("results").into_iter().next();
    statement_result(first.unwrap_or(Json::Null))
}

/// The error in a response or in one of its results, with the number of the statement that has failed.
pub(crate) fn check_error(call: &str, response: &Json) -> Result<()> {
    match response["failed_index"].as_i64() {
        Some(index) => error_in(&format!("{call}, statement {}", index + 1), response),
        None => error_in(call, response),
    }
}

fn error_in(call: &str, response: &Json) -> Result<()> {
    let Some(problem) = response["error"].as_str() else {
        return Ok(());
    };
    Err(Error {
        code: response["code"].as_str().unwrap_or_default().to_owned(),
        outcome_unknown: response["outcome_unknown"] == Json::Bool(true),
        ..Error::new(call, problem)
    })
}

fn statement_result(mut result: Json) -> Result<Done> {
    if result["rows_cut"] == Json::Bool(true) || result["error"] != Json::Null {
        return Err(Error::with_code(
            "query",
            "PAYLOAD_TOO_LARGE",
            "the statement ran, but its result exceeds the size limit",
        ));
    }
    Ok(Done {
        rows_affected: result["rows_affected"].as_i64().unwrap_or_default(),
        last_insert_id: result["last_insert_id"].as_i64().unwrap_or_default(),
        rows: result.take_items("rows").into_iter().map(Row).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::object;

    #[test]
    fn arguments_keep_their_types() {
        let name = String::from("a \"b\" č");
        let args = args![
            1,
            -1i64,
            3.0,
            0.1,
            true,
            &name,
            &[0u8, 255][..],
            None::<i64>,
            Some("x"),
            &object!["n": 1],
            &7u64,
            0.1f32,
            vec![0u8, 255]
        ];
        assert_eq!(
            list("query", args).unwrap(),
            r#"[1,-1,3.0,0.1,true,"a \"b\" č",{"blob":"AP8="},null,"x","{\"n\":1}",7,0.1,{"blob":"AP8="}]"#
        );
        assert_eq!(list("query", args![]).unwrap(), "[]");
    }

    #[test]
    fn columns_convert_to_the_requested_type() {
        let response = br#"{"rows":[{"id":9007199254740993,"ok":1,"photo":{"blob":"AP8="},"hex":"deadbeef","none":null,"tags":"[\"a\"]","real":2.0}]}"#;
        let rows = statement_result(Json::parse(response).unwrap())
            .unwrap()
            .rows;
        let [row] = &rows[..] else { panic!("{rows:?}") };
        assert_eq!(row.get("id"), Ok(9007199254740993i64));
        assert_eq!(row.get("ok"), Ok(true));
        assert_eq!((row.get("ok"), row.get("real")), (Ok(1usize), Ok(2.0f32)));
        assert_eq!(row.get("photo"), Ok(vec![0u8, 255]));
        assert!(row.get::<String>("photo").is_err());
        assert_eq!(row.get("hex"), Ok(b"deadbeef".to_vec()));
        assert_eq!(row.get("real"), Ok(2));
        assert_eq!(row.get("none"), Ok(None::<String>));
        assert_eq!(row.get("tags"), Ok(Json::from(vec!["a"])));
        assert_eq!(row.get("real"), Ok(2.0));
        let mismatch = row.get::<i32>("id").unwrap_err().to_string();
        assert_eq!(
            mismatch,
            "query: column id: 9007199254740993 does not fit into i32"
        );
        assert!(row
            .get::<i64>("other")
            .unwrap_err()
            .message
            .contains("no column other"));
    }

    #[test]
    fn error_names_the_statement_and_code() {
        let response = br#"{"results":[],"committed":false,"failed_index":1,"error":"no","code":"CONSTRAINT_VIOLATION"}"#;
        let error = check_error("transaction", &Json::parse(response).unwrap()).unwrap_err();
        assert_eq!(
            error.to_string(),
            "transaction, statement 2: no (CONSTRAINT_VIOLATION)"
        );
        assert!(envelope("query", 0).is_err());
        let too_large = Json::parse(br#"{"error":"too many","code":"PAYLOAD_TOO_LARGE"}"#).unwrap();
        let too_large = super::check_error("snapshot, statement 1", &too_large).unwrap_err();
        assert_eq!(
            too_large.to_string(),
            "snapshot, statement 1: too many (PAYLOAD_TOO_LARGE)"
        );
        assert!(statement_result(Json::parse(br#"{"rows":[],"rows_cut":true}"#).unwrap()).is_err());
    }
}
