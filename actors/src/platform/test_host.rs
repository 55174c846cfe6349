//! Runs host functions without a guest, for native tests of functions. Under `go test` and `cargo test`, the SDKs
//! forward each host call to a node, which returns the same result that a guest would get. They forward exactly the
//! functions that this file names in a string literal.
//!
//! Secrets are excluded, because their values never leave the cluster.

use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use orama_cluster::SqlQuery;
use orama_cluster::pubsub::Message;
use orama_proto::api::host_call::{HostAnswer, HostCall};
use orama_proto::api::storage::FileUrlRequest;
use orama_proto::function::{FunctionSpec, FunctionStatus, FunctionVersion};
use orama_proto::invocation::{Lineage, Principal};
use orama_proto::limits::PASSWORD_MAX_BYTES;
use orama_proto::sql::{OpKind, ReadOptions, SqlError, SqlOp};
use orama_proto::{ApiError, ContentId, FunctionName, Namespace, RequestId, Timestamp, Topic};
use zeroize::Zeroizing;

use super::HostServices;
use crate::auth::EndUsers;
use crate::auth::host::issued;
use crate::cache::CacheStore;
use crate::cache::host::lifetime;
use crate::database::{
    BatchRequest, SqlCaller, SqlStore, TransactionRequest, batch_envelope, execute_envelope,
    parse_args, published_envelope, query_envelope, transaction_envelope,
};
use crate::events::Messages;
use crate::events::host::pubsub::read_batch;
use crate::hostfn::CallerContext;
use crate::storage::FileStore;

/// The name of the function that such calls are made for.
const CALLER: &str = "test";
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The services that tests reach.
pub struct HostForTests {
    sql: Arc<dyn SqlStore>,
    messages: Arc<dyn Messages>,
    cache: Arc<dyn CacheStore>,
    files: Arc<dyn FileStore>,
    end_users: Arc<dyn EndUsers>,
}

impl HostForTests {
    pub fn of(services: &HostServices) -> Self {
        Self {
            sql: Arc::clone(&services.sql),
            messages: Arc::clone(&services.messages),
            cache: Arc::clone(&services.cache),
            files: Arc::clone(&services.files),
            end_users: Arc::clone(&services.end_users),
        }
    }

    /// Calls a host function in a namespace. Its failure is part of the answer.
    ///
    /// # Errors
    /// `VALIDATION_FAILED` when an argument is no base64.
    pub async fn call(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        principal: Arc<Principal>,
        call: HostCall,
    ) -> Result<HostAnswer, ApiError> {
        let HostCall {
            function,
            bytes,
            numbers,
        } = call;
        let bytes = bytes
            .into_iter()
            .map(|text| STANDARD.decode(text).map(Bytes::from));
        let bytes: Result<Vec<_>, _> = bytes.collect();
        let bytes = bytes.map_err(|_| ApiError::validation("bytes must be in base64"))?;
        let context = CallerContext {
            sql_session: None,
            request_id: request_id.clone(),
            function: Arc::new(stand_in(namespace)?),
            principal,
            lineage: Lineage::default(),
            deadline: Instant::now() + CALL_TIMEOUT,
        };
        let answer = match function.starts_with("db_") || function == "exec_and_publish" {
            true => self
                .database(&context, &function, &bytes)
                .await
                .map(some_bytes),
            false => self.other(&context, &function, &bytes, &numbers).await,
        };
        Ok(answer.unwrap_or_else(|why| HostAnswer {
            warning: Some(format!("{function}: {why}")),
            // Each function answers 0 for a failure, but for the one to which 0 is a size.
            ..number(if function == "storage_size" { -1 } else { 0 })
        }))
    }

    /// Answers an envelope, which says what went wrong.
    async fn database(
        &self,
        context: &CallerContext,
        function: &str,
        bytes: &[Bytes],
    ) -> Result<Vec<u8>, String> {
        let (sql, deadline) = (&self.sql, context.deadline);
        let caller = SqlCaller::new(context.namespace(), &context.request_id);
        let args = |json: &Bytes| match json.is_empty() {
            true => Ok(Vec::new()),
            false => parse_args(json),
        };
        let kinds = |request: &Result<TransactionRequest, SqlError>| -> Vec<OpKind> {
            let ops = request.iter().flat_map(|request| &request.ops);
            ops.map(|op| op.kind).collect()
        };
        Ok(match (function, bytes) {
            ("db_query_v2", [statement, given]) => {
                let statement = text(statement)?.to_owned();
                let read = async {
                    let query = SqlQuery {
                        sql: statement,
                        args: args(given)?,
                    };
                    sql.query(caller, vec![query], ReadOptions::default(), deadline)
                        .await
                };
                query_envelope(&read.await)
            }
            ("db_execute_v2", [statement, given]) => {
                let statement = text(statement)?.to_owned();
                let written = async {
                    let op = SqlOp {
                        kind: OpKind::Exec,
                        sql: statement,
                        args: args(given)?,
                    };
                    sql.execute(caller, vec![op], deadline).await
                };
                execute_envelope(&written.await)
            }
            ("db_transaction", [request]) => {
                let request = TransactionRequest::parse(request);
                let kinds = kinds(&request);
                let written = async { sql.execute(caller, request?.ops, deadline).await };
                transaction_envelope(&written.await, &kinds)
            }
            ("db_query_batch", [request]) => {
                let read = async {
                    let request = BatchRequest::parse(request)?;
                    sql.query(caller, request.queries, request.read, deadline)
                        .await
                };
                batch_envelope(&read.await)
            }
            ("exec_and_publish", [request, to, template]) => {
                let request = TransactionRequest::parse(request);
                let kinds = kinds(&request);
                let published = async {
                    let to = topic(to).map_err(SqlError::invalid)?;
                    let template = text(template).map_err(SqlError::invalid)?;
                    self.messages
                        .execute_and_publish(context, request?.ops, to, template)
                        .await
                };
                let (written, message) = match published.await {
                    Ok(published) => (Ok(published.written), published.message),
                    Err(error) => (Err(error), None),
                };
                let message = message
                    .as_ref()
                    .map(|(number, error)| (*number, error.as_deref()));
                published_envelope(&written, &kinds, message)
            }
            _ => return Err(not_offered()),
        })
    }

    async fn other(
        &self,
        context: &CallerContext,
        function: &str,
        bytes: &[Bytes],
        numbers: &[i64],
    ) -> Result<HostAnswer, String> {
        let Self {
            cache,
            files,
            messages,
            end_users,
            ..
        } = self;
        let namespace = context.namespace();
        let done = |()| number(1);
        let found = |found: Option<Bytes>| some_bytes(found.unwrap_or_default());
        match (function, bytes, numbers) {
            ("cache_get", [key], []) => cache.get(namespace, text(key)?).await.map(found),
            ("cache_put" | "cache_put_if_absent", [key, value], [seconds]) => {
                let if_absent = function == "cache_put_if_absent";
                let set = cache.set(
                    namespace,
                    text(key)?,
                    value.clone(),
                    lifetime(*seconds)?,
                    if_absent,
                );
                Ok(number(if set.await? { 1 } else { 2 }))
            }
            ("cache_delete", [key], []) => cache.delete(namespace, text(key)?).await.map(done),
            ("cache_incr_by", [key], [by]) => cache
                .add(namespace, text(key)?, *by, None)
                .await
                .map(number),
            ("cache_incr_ttl", [key], [by, seconds]) => cache
                .add(namespace, text(key)?, *by, lifetime(*seconds)?)
                .await
                .map(number),
            ("storage_put", [name, content], []) => files
                .put(context, text(name)?, content.clone())
                .await
                .map(some_bytes),
            ("storage_get", [cid], [from, length]) if *from >= 0 && *length >= 0 => files
                .get(
                    context,
                    text(cid)?,
                    from.cast_unsigned(),
                    length.cast_unsigned(),
                )
                .await
                .map(found),
            ("storage_size", [cid], []) => {
                let size = files.size(context, text(cid)?).await?;
                Ok(number(size.map_or(-1, u64::cast_signed)))
            }
            ("storage_url", [cid, kind], [seconds]) if *seconds >= 0 => {
                let asked = FileUrlRequest {
                    cid: text(cid)?.to_owned(),
                    content_type: Some(text(kind)?.to_owned()),
                    expires_in: Some(seconds.cast_unsigned()),
                };
                files.url(context, asked).await.map(some_bytes)
            }
            ("storage_delete", [cid], []) => files.delete(context, text(cid)?).await.map(done),
            ("pubsub_publish", [to, data], []) => {
                let message = Message::new(topic(to)?, data.clone());
                messages.publish(context, vec![message]).await.map(done)
            }
            ("pubsub_publish_batch", [batch], []) => messages
                .publish(context, read_batch(batch)?)
                .await
                .map(done),
            ("issue_token", [asked], []) => {
                let token = issued(&**end_users, namespace, text(asked)?);
                let token = token.and_then(|token| {
                    serde_json::to_string(&token).map_err(|error| error.to_string())
                });
                Ok(some_bytes(token.unwrap_or_else(|problem| {
                    serde_json::json!({"error": problem}).to_string()
                })))
            }
            ("hash_password", [given], []) => end_users
                .hash(namespace, password(given)?)
                .await
                .map(some_bytes),
            ("check_password", [given, hash], []) => {
                let checked = end_users.check(namespace, password(given)?, text(hash)?.to_owned());
                Ok(number(checked.await?.into()))
            }
            _ => Err(not_offered()),
        }
    }
}

/// The function in whose name the services are asked.
fn stand_in(namespace: &Namespace) -> Result<FunctionVersion, ApiError> {
    Ok(FunctionVersion {
        function_id: String::new(),
        namespace: namespace.clone(),
        name: FunctionName::parse(CALLER)?,
        version: 0,
        wasm_cid: ContentId::of(b""),
        wasm_bytes: 0,
        spec: FunctionSpec::default(),
        status: FunctionStatus::Active,
        created_at: Timestamp(0),
        updated_at: Timestamp(0),
        created_by: String::new(),
        rolled_back_from: None,
    })
}

fn not_offered() -> String {
    "not available in native tests, or called with invalid arguments".to_owned()
}

fn text(bytes: &Bytes) -> Result<&str, String> {
    std::str::from_utf8(bytes).map_err(|_| "an argument is not UTF-8".to_owned())
}

fn topic(bytes: &Bytes) -> Result<Topic, String> {
    Topic::parse(text(bytes)?).map_err(|error| error.to_string())
}

fn password(bytes: &Bytes) -> Result<Zeroizing<String>, String> {
    match bytes.len() > PASSWORD_MAX_BYTES {
        true => Err(format!("a password may have {PASSWORD_MAX_BYTES} bytes")),
        false => Ok(Zeroizing::new(text(bytes)?.to_owned())),
    }
}

fn number(number: i64) -> HostAnswer {
    HostAnswer {
        number,
        ..HostAnswer::default()
    }
}

fn some_bytes(bytes: impl AsRef<[u8]>) -> HostAnswer {
    HostAnswer {
        bytes: STANDARD.encode(bytes),
        ..HostAnswer::default()
    }
}
