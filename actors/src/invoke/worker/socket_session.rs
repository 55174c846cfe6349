//! A function's WebSocket session: it has its own instance while the client is connected. The instance counts as
//! running only during its calls.

use std::pin::pin;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::{Lineage, Principal, SocketEvent, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{ApiError, ClientId, Namespace, RequestId};
use serde_json::json;
use tokio::sync::Mutex;

use super::admission::Ticket;
use super::attempt::Attempts;
use super::invoke::Invoker;
use super::request::Request;
use super::resolve::seen_by_guest;
use crate::admission::cpu::{bill_polls, billed};
use crate::admission::queue::Waiter;
use crate::budget::Reservation;
use crate::errors;
use crate::instrumentation::metering::FunctionAccount;
use crate::runtime::{
    Call, ClientEvent, ConnectionLimit, HttpExchange, Outcome, PartialOutcome, Session,
};
use crate::tenant_limit::Permit;

/// The result of a handler after which the instance is intact.
pub struct Handled<T> {
    pub value: T,
    /// Whether the handler has thrown, or returned an error.
    pub has_failed: bool,
}

impl<T> Handled<T> {
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Handled<U> {
        Handled {
            value: convert(self.value),
            has_failed: self.has_failed,
        }
    }
}

/// What a function learns about a connection.
pub struct SocketClient {
    pub id: ClientId,
    /// The negotiated subprotocol.
    pub protocol: Option<String>,
    /// The head of the upgrade request, as JSON.
    pub handshake: Option<Arc<str>>,
}

impl SocketClient {
    /// The input of the open handler.
    pub(super) fn hello(&self, function: &FunctionVersion, principal: &Arc<Principal>) -> Bytes {
        let hello = json!({
            "client_id": self.id.to_string(),
            "wallet": seen_by_guest(principal, &function.namespace).wallet(),
            "namespace": function.namespace,
            "protocol": self.protocol,
        });
        hello.to_string().into()
    }

    pub(super) fn request(
        &self,
        invoker: &Invoker,
        function: &Arc<FunctionVersion>,
        principal: &Arc<Principal>,
        input_size: usize,
    ) -> Request {
        Request {
            id: invoker.telemetry.resume(RequestId::random()),
            function: Arc::clone(function),
            principal: seen_by_guest(principal, &function.namespace),
            kind: InvocationKind::PersistentSocket,
            trigger: Trigger::Websocket,
            lineage: Lineage {
                client: Some(self.id),
                ..Lineage::ROOT
            },
            http_request: self.handshake.clone().map(HttpExchange::new),
            http_summary: None,
            input_size: input_size as u64,
            in_callers_slot: false,
            memory: 0,
            queued_since: OnceLock::new(),
        }
    }
}

/// An instance with its client.
pub struct SocketSession {
    invoker: Arc<Invoker>,
    function: Arc<FunctionVersion>,
    account: FunctionAccount,
    client: SocketClient,
    session: Mutex<Session>,
    /// Keeps the namespace's admission entry alive between calls.
    _ticket: Option<Ticket>,
}

impl SocketSession {
    /// Permission for one more session, before its client gets the response to its upgrade.
    pub fn admit(invoker: &Invoker, namespace: &Namespace) -> Result<Permit, ConnectionLimit> {
        let memory = invoker.admission.namespace_memory(namespace);
        invoker
            .connections
            .admit(namespace, memory.holder.reserve(0).as_ref())
    }

    /// Lets the node pack the instance until the next event. Resolves only if the connection must end.
    pub async fn rest(&self) -> ConnectionLimit {
        let mut session = self.session.lock().await;
        match bill_polls(&self.account, pin!(session.rest())).await {
            Ok(()) => std::future::pending().await,
            Err(limit) => limit,
        }
    }

    /// Creates an instance and passes it the client's identity and subprotocol. Returns `None` if it rejects the
    /// client.
    pub async fn open(
        invoker: &Arc<Invoker>,
        function: Arc<FunctionVersion>,
        principal: &Arc<Principal>,
        client: SocketClient,
    ) -> Result<Handled<Option<Self>>, ApiError> {
        let hello = client.hello(&function, principal);
        let mut request = client.request(invoker, &function, principal, hello.len());
        request.memory = invoker.runtime.memory_needed(&function.wasm_cid);
        let ticket = invoker.admission.pin_namespace(&function.namespace);
        let account = invoker.cpu.costs.for_function(&function).account.clone();
        let opened = Mutex::new(None);
        let open = |id, memory| async {
            let unavailable = |error| errors::module_at_invoke(&error, &request.id, &function);
            let module = invoker
                .modules
                .get(function.wasm_cid)
                .await
                .map_err(unavailable)?;
            let mut call = call(invoker, id, &request, &hello);
            call.memory = memory;
            call.connections = Some(Arc::clone(&invoker.connections));
            let guest = pin!(invoker.runtime.open_session(&module, call));
            let (session, outcome) = billed(&account, guest).await;
            *opened.lock().await = session;
            Ok(outcome)
        };
        let has_failed = run_once(invoker, &request, SocketEvent::Open, &account, open).await?;
        let value = opened.into_inner().map(|session| Self {
            invoker: Arc::clone(invoker),
            function,
            account,
            client,
            session: Mutex::new(session),
            _ticket: ticket,
        });
        Ok(Handled { value, has_failed })
    }

    /// Delivers a frame from the client. Returns whether the connection stays open.
    ///
    /// # Errors
    /// An error for the client. The instance may be unusable after it.
    pub async fn frame(
        &self,
        principal: &Arc<Principal>,
        frame: Bytes,
    ) -> Result<Handled<bool>, ApiError> {
        self.deliver(ClientEvent::Frame, principal, frame).await
    }

    /// Whether the function can still be called.
    pub async fn is_alive(&self) -> bool {
        self.session.lock().await.is_alive()
    }

    /// Notifies the function of the disconnect and its reason. This bypasses admission, so that it also runs during a
    /// drain. Returns whether the handler has failed.
    pub async fn close(self, principal: &Arc<Principal>, reason: &'static str) -> bool {
        if !self.is_alive().await {
            return false;
        }
        let reason = Bytes::from_static(reason.as_bytes());
        // Errors are already written to the function's log.
        let handled = self.deliver(ClientEvent::Close, principal, reason).await;
        !handled.is_ok_and(|it| !it.has_failed)
    }

    async fn deliver(
        &self,
        event: ClientEvent,
        principal: &Arc<Principal>,
        input: Bytes,
    ) -> Result<Handled<bool>, ApiError> {
        // This comes before the concurrency slot, which other invocations can use meanwhile.
        self.session.lock().await.reserve().await?;
        let invoker = &self.invoker;
        let mut request = self
            .client
            .request(invoker, &self.function, principal, input.len());
        request.in_callers_slot = event == ClientEvent::Close;
        let return_code = AtomicI32::new(0);
        // The instance already has its memory.
        let deliver = |id, _| async {
            let call = call(invoker, id, &request, &input);
            let mut session = self.session.lock().await;
            let delivery = invoker.runtime.send_to_session(&mut session, event, call);
            let (code, outcome) = billed(&self.account, pin!(delivery)).await;
            return_code.store(code, Ordering::Relaxed);
            Ok(outcome)
        };
        let recorded = match event {
            ClientEvent::Frame => SocketEvent::Frame,
            ClientEvent::Close => SocketEvent::Close,
        };
        let has_failed =
            run_once(&self.invoker, &request, recorded, &self.account, deliver).await?;
        Ok(Handled {
            value: return_code.into_inner() == 0,
            has_failed,
        })
    }
}

fn call(invoker: &Invoker, request_id: RequestId, request: &Request, input: &Bytes) -> Call {
    Call {
        request_id,
        function: Arc::clone(&request.function),
        principal: Arc::clone(&request.principal),
        kind: request.kind,
        trigger: request.trigger,
        lineage: request.lineage,
        http_request: request.http_request.clone(),
        client: None,
        input: input.clone(),
        memory: None,
        slow_lane: Arc::clone(&invoker.workers.here().slow_lane),
        event_guard: Default::default(),
        activity: None,
        long_requests: None,
        connections: None,
    }
}

/// Runs one call within the node's limits, and leaves a record of it. Returns whether that shows a failure.
async fn run_once<F, A>(
    invoker: &Invoker,
    request: &Request,
    event: SocketEvent,
    account: &FunctionAccount,
    attempt: F,
) -> Result<bool, ApiError>
where
    F: FnMut(RequestId, Option<Arc<Reservation>>) -> A,
    A: Future<Output = Result<Outcome, ApiError>>,
{
    let _running = if request.in_callers_slot || *request.principal == Principal::Admin {
        None
    } else {
        let namespace = request.function.namespace.as_str();
        invoker.quotas.await_invocation(namespace).await?
    };
    let _request = invoker.admission.begin();
    let partial = PartialOutcome::default();
    let attempts = Attempts {
        request,
        admission: &invoker.admission,
        waiter: &Waiter::without_client(),
        metrics: &invoker.metrics,
        account,
        partial: &partial,
        record: &|mut record| {
            record.socket_event = Some(event);
            invoker.record(record);
        },
    };
    let result = attempts.run(None, attempt).await;
    result
        .map(|output| output.has_logged_failure)
        .map_err(|failure| invoker.client_error(failure, request))
}
