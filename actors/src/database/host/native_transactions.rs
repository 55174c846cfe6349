//! Keeps the transactions of a function's native tests, whose calls belong to no invocation.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::Namespace;
use orama_proto::limits::SQL_INTERACTIVE_MAX_SECS;
use orama_proto::sql::{SqlCode, SqlError};
use parking_lot::Mutex;

use super::SqlStore;
use crate::database::{self, InteractiveRequest, Ran, ReadOrWrite, SqlCaller, TransactionSlot};
use crate::hostfn::sql_session::SqlSession;

/// The limit of a namespace's transactions that native tests have open through this node.
const OPEN_MAX: usize = 256;
/// A transaction without a call for this long has expired anyway.
const IDLE_MAX: Duration = Duration::from_secs(SQL_INTERACTIVE_MAX_SECS);

/// The open transactions of native tests. Each has a slot of its own, because tests run in parallel.
#[derive(Default)]
pub(crate) struct NativeTransactions(Mutex<HashMap<(Namespace, u64), Idle>>);

/// A connection, and the time of its last call.
type Idle = (Arc<Connection>, Instant);

#[derive(Default)]
struct Connection {
    slot: TransactionSlot,
    session: SqlSession,
}

impl NativeTransactions {
    pub(super) async fn run(
        &self,
        sql: &dyn SqlStore,
        caller: SqlCaller<'_>,
        request: InteractiveRequest,
        deadline: Instant,
    ) -> Vec<u8> {
        let connection = match self.take(caller.namespace, request.transaction) {
            Ok(connection) => connection,
            Err(error) => return database::array_read_envelope(&Err(error)),
        };
        let caller = SqlCaller {
            session: request.transaction.map(|_| &connection.session),
            ..caller.with_format(request.format)
        };
        let ran = sql.run_interactive(caller, &connection.slot, request, deadline);
        match ran.await {
            Ran::Alone(result) => array_envelope(&result),
            Ran::Interactive(response) => {
                if let Some(id) = response.transaction {
                    let kept = (Arc::clone(&connection), Instant::now());
                    self.0.lock().insert((caller.namespace.clone(), id), kept);
                }
                database::interactive_envelope(&response)
            }
        }
    }

    fn take(&self, namespace: &Namespace, id: Option<u64>) -> Result<Arc<Connection>, SqlError> {
        let mut open = self.0.lock();
        if let Some((connection, _)) = id.and_then(|id| open.remove(&(namespace.clone(), id))) {
            return Ok(connection);
        }
        open.retain(|_, (_, used_at)| used_at.elapsed() < IDLE_MAX);
        if open.keys().filter(|(of, _)| of == namespace).count() >= OPEN_MAX {
            let message = format!("tests have left {OPEN_MAX} transactions open");
            return Err(SqlError::new(SqlCode::Unavailable, message));
        }
        Ok(Arc::default())
    }
}

pub(super) fn array_envelope(result: &ReadOrWrite) -> Vec<u8> {
    match result {
        ReadOrWrite::Read(read) => database::array_read_envelope(read),
        ReadOrWrite::Write(written) => database::array_write_envelope(written),
    }
}
