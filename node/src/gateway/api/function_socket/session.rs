//! Passes the events of one connection to its function, one after the other.

use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::FusedFuture;
use orama_actors::Platform;
use orama_actors::admission::rate_limit::ClientRequest;
use orama_actors::invoke::{Handled, Invoke, SocketClient};
use orama_actors::runtime::HttpExchange;
use orama_actors::sockets::ClientConnection;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::sleep;

use super::frames::response_frame;
use super::handlers::Handlers;
use super::{CHECK_INTERVAL, ClientFrame, UNAVAILABLE};
use crate::gateway::api::canary;
use crate::gateway::api::outcome::{CountedClient, count_call};
use crate::gateway::client_address::ClientAddress;
use crate::gateway::path::FunctionRef;
use crate::gateway::sockets::SocketCredential;

/// After a deploy, clients with an instance of the previous version are disconnected at random times within this
/// period, so that they do not all reconnect at once.
const REPLACEMENT_SPREAD: Duration = Duration::from_secs(10);
/// An open handler that fails after this long has probably met a timeout of the platform.
const SLOW_OPEN: Duration = Duration::from_secs(5);

const NO_CAPACITY: &str = "no capacity for the function now; try again";
const NO_MEMORY: &str = "the namespace's sockets have used up their share of --memory-limit";

/// A client's connection to a function.
pub(super) struct Session {
    pub(super) platform: Platform,
    pub(super) namespace: Namespace,
    pub(super) requested: FunctionRef,
    /// The version that was current when the socket was opened.
    pub(super) function: Arc<FunctionVersion>,
    pub(super) credential: Arc<SocketCredential>,
    pub(super) client: Arc<ClientConnection>,
    pub(super) address: ClientAddress,
    /// The negotiated subprotocol.
    pub(super) protocol: Option<String>,
    /// The head of the upgrade request, if the function sees it.
    pub(super) handshake: Option<Arc<str>>,
    /// Notified for each `ws_ping`, which restarts the idle timeout.
    pub(super) pinged: Rc<Notify>,
    /// Set if the socket was opened during a canary.
    pub(super) counted: Option<CountedClient>,
}

/// Why a session ends. The function's close handler receives it as text.
#[derive(Clone, Copy)]
enum CloseCause {
    ClientLeft,
    Shutdown,
    Idle,
    Replaced,
    Disconnected,
}

impl CloseCause {
    fn as_str(self) -> &'static str {
        match self {
            Self::ClientLeft => "client_disconnect",
            Self::Shutdown => "server_shutdown",
            Self::Idle => "idle_timeout",
            Self::Replaced => "new_version",
            Self::Disconnected => "handler_closed",
        }
    }
}

impl Session {
    /// The version that the client requested, or its canary until that ends.
    fn version(&self) -> Option<u64> {
        let canary = canary::still_running(&self.platform, &self.function);
        self.requested.version.or(canary.map(|it| it.version))
    }

    fn current_version(&self) -> Option<Arc<FunctionVersion>> {
        self.platform
            .meta()
            .resolve(&self.namespace, &self.requested.name, self.version())
    }

    /// Passes frames to the function, one after the other, until there are no more. `opening` is dropped when the open
    /// handler has ended.
    pub(super) async fn handle_frames(
        self,
        frames: mpsc::Receiver<ClientFrame>,
        opening: oneshot::Sender<()>,
        is_stopping: impl Fn() -> bool,
    ) {
        if !self.function.spec.options.has_socket_handlers() {
            drop(opening);
            self.client.accept();
            return self.invoke_each(frames, is_stopping).await;
        }
        // Boxed, so that idle sockets do not hold memory for this large future.
        let handlers = Box::pin(self.open()).await;
        drop(opening);
        if let Some(handlers) = handlers {
            self.client.accept();
            self.run_handlers(handlers, frames, is_stopping).await;
        }
    }

    /// The next frame. `replaced` is the future of [`Self::replaced`].
    async fn next(
        &self,
        frames: &mut mpsc::Receiver<ClientFrame>,
        mut replaced: Pin<&mut impl FusedFuture<Output = ()>>,
        is_stopping: &impl Fn() -> bool,
    ) -> Result<ClientFrame, CloseCause> {
        let idle = Duration::from_secs(self.function.spec.options.ws_idle_timeout_sec.into());
        let next = loop {
            tokio::select! {
                biased;
                () = self.client.disconnected() => return Err(CloseCause::Disconnected),
                // Frames that are already queued are still handled.
                () = &mut replaced => frames.close(),
                next = frames.recv() => break next,
                () = self.pinged.notified(), if !idle.is_zero() => {}
                () = sleep(idle), if !idle.is_zero() => return Err(CloseCause::Idle),
            }
        };
        next.ok_or_else(|| {
            if self.client.is_disconnected() {
                CloseCause::Disconnected
            } else if replaced.is_terminated() {
                CloseCause::Replaced
            } else if is_stopping() {
                CloseCause::Shutdown
            } else {
                CloseCause::ClientLeft
            }
        })
    }

    async fn invoke_each(
        &self,
        mut frames: mpsc::Receiver<ClientFrame>,
        is_stopping: impl Fn() -> bool,
    ) {
        let mut replaced = pin!(self.replaced().fuse());
        loop {
            let frame = match self
                .next(&mut frames, replaced.as_mut(), &is_stopping)
                .await
            {
                Ok(frame) => frame,
                Err(cause) => return self.close_normally(cause),
            };
            self.client.set_binary(frame.binary);
            let request_id = self.platform.telemetry().resume(RequestId::random());
            if let Err(error) = self.charge().await {
                let rejection = response_frame(&request_id, Err(error), Duration::ZERO);
                self.client.send(rejection).await;
                continue;
            }
            let invoke = Invoke {
                request_id: request_id.clone(),
                namespace: self.namespace.clone(),
                name: self.requested.name.clone(),
                version: self.requested.version,
                canary: canary::still_running(&self.platform, &self.function),
                principal: self.credential.principal(),
                kind: InvocationKind::SocketFrame,
                trigger: Trigger::Websocket,
                lineage: Lineage {
                    client: Some(self.client.id()),
                    ..Lineage::ROOT
                },
                http_request: self.handshake.clone().map(HttpExchange::new),
                http_summary: None,
                input: frame.data,
                repeatable: false,
            };
            let started = Instant::now();
            // Boxed, so that idle sockets do not hold memory for this large future.
            let invocation = Box::pin(self.platform.invoker().invoke(invoke));
            let completed = count_call(self.counted.as_ref(), invocation, |_| false).await;
            let response = response_frame(&request_id, completed, started.elapsed());
            self.client.send(response).await;
        }
    }

    /// Runs the open handler, and closes the connection unless that accepts it.
    async fn open(&self) -> Option<Handlers> {
        let invoker = self.platform.invoker();
        let principal = self.credential.principal();
        let client = SocketClient {
            id: self.client.id(),
            protocol: self.protocol.clone(),
            handshake: self.handshake.clone(),
        };
        let started = Instant::now();
        let had_queue = invoker.has_queue();
        let opening = Box::pin(Handlers::open(
            invoker,
            Arc::clone(&self.function),
            &principal,
            client,
        ));
        let opened = count_call(self.counted.as_ref(), opening, |it| it.has_failed).await;
        // A failure on a busy node says nothing about the client, which should come back.
        let is_busy = had_queue || invoker.has_queue();
        match opened {
            Ok(handled) if handled.value.is_some() => return handled.value,
            Ok(handled) if handled.has_failed && (is_busy || started.elapsed() >= SLOW_OPEN) => {
                self.client.close(TRY_AGAIN_LATER, NO_CAPACITY);
            }
            Ok(_) => self
                .client
                .close(POLICY_VIOLATION, "the function rejected this client"),
            Err(error) if error.code == ErrorCode::Timeout && is_busy => {
                self.client.close(TRY_AGAIN_LATER, NO_CAPACITY)
            }
            Err(error) => self.fail(&error),
        }
        None
    }

    async fn run_handlers(
        &self,
        mut handlers: Handlers,
        mut frames: mpsc::Receiver<ClientFrame>,
        is_stopping: impl Fn() -> bool,
    ) {
        let mut replaced = pin!(self.replaced().fuse());
        let reason = loop {
            let next = tokio::select! {
                biased;
                next = self.next(&mut frames, replaced.as_mut(), &is_stopping) => next,
                () = handlers.rest() => {
                    self.client.close(TRY_AGAIN_LATER, NO_MEMORY);
                    break "handler_error";
                }
            };
            handlers.follow(|| self.current_version());
            let frame = match next {
                Ok(frame) => frame,
                Err(cause) => {
                    self.run_close_handler(handlers, cause.as_str()).await;
                    return self.close_normally(cause);
                }
            };
            self.client.set_binary(frame.binary);
            // Closes the socket instead of silently dropping the frame. The function defines the protocol, so the
            // platform cannot send an error frame.
            if self.charge().await.is_err() {
                self.client.close(TRY_AGAIN_LATER, "rate limit exceeded");
                break "rate_limited";
            }
            let delivery = Box::pin(self.frame(&handlers, frame.data));
            let handled = count_call(self.counted.as_ref(), delivery, |it| it.has_failed);
            match handled.await.map(|it| it.value) {
                Ok(true) => {}
                Ok(false) => {
                    self.client.close(NORMAL, "");
                    break "handler_closed";
                }
                Err(error) => {
                    self.fail(&error);
                    break "handler_error";
                }
            }
        };
        self.run_close_handler(handlers, reason).await;
    }

    async fn run_close_handler(&self, handlers: Handlers, reason: &'static str) {
        let has_failed = handlers.close(&self.credential.principal(), reason).await;
        if let Some(client) = self.counted.as_ref().filter(|_| has_failed) {
            client.count_failure();
        }
    }

    /// Waits until the function has a version that needs a new connection, and then for a random delay. A client that
    /// requested a specific version keeps it. An aborted canary is replaced without the delay.
    async fn replaced(&self) {
        let meta = self.platform.meta();
        let name = &self.requested.name;
        let mut changes = meta.changes();
        loop {
            let is_replaced = self
                .current_version()
                .is_some_and(|current| needs_new_connection(&self.function, &current));
            let own = meta.function(&self.namespace, name, Some(self.function.version));
            if own.is_some_and(|own| {
                own.is_aborted() && (is_replaced || own.spec.options.ws_persistent)
            }) {
                return;
            }
            if is_replaced {
                let fraction =
                    f64::from(getrandom::u32().unwrap_or_default()) / f64::from(u32::MAX);
                return sleep(REPLACEMENT_SPREAD.mul_f64(fraction)).await;
            }
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Counts a frame against the function's rate limit, and then against the namespace's.
    async fn charge(&self) -> Result<(), ApiError> {
        let principal = self.credential.principal();
        let request = ClientRequest {
            namespace: &self.namespace,
            name: &self.requested.name,
            version: self.requested.version,
            principal: &principal,
            ip: self.address.ip,
            is_from_unlisted_proxy: self.address.is_unlisted_proxy,
        };
        self.platform.rate_limiter().charge(request).await?;
        let quotas = self.platform.quotas();
        let namespace = self.namespace.as_str();
        if *principal == Principal::Admin {
            Ok(())
        } else if self.function.spec.options.has_socket_handlers() {
            quotas.await_frame(namespace).await
        } else {
            quotas.admit_frame(namespace)
        }
    }

    /// Closes the connection after all responses.
    fn close_normally(&self, cause: CloseCause) {
        match cause {
            CloseCause::Idle => self.client.close(NORMAL, "idle_timeout"),
            CloseCause::Shutdown => self.client.close(RESTART, "the node is shutting down"),
            CloseCause::Replaced => self.client.close(RESTART, "the function has a new version"),
            CloseCause::ClientLeft | CloseCause::Disconnected => {}
        }
    }

    async fn frame(&self, handlers: &Handlers, frame: Bytes) -> Result<Handled<bool>, ApiError> {
        let principal = self.credential.principal();
        let FunctionRef { name, version } = &self.requested;
        let invoker = self.platform.invoker();
        // Checks access for each frame, because the function may have been disabled or its permissions changed.
        let invocable = invoker.target(&principal, &self.namespace, name, *version);
        invocable.await?;
        handlers.frame(&principal, frame).await
    }

    /// Closes the connection because the function cannot continue.
    fn fail(&self, error: &ApiError) {
        match error.code {
            // The function's log has the reason.
            ErrorCode::FunctionExecutionFailed => self.client.close(FAILED, "the function failed"),
            ErrorCode::Timeout => self.client.close(FAILED, "the function ran out of time"),
            ErrorCode::NotFound
            | ErrorCode::Unauthorized
            | ErrorCode::Forbidden
            | ErrorCode::FunctionNotDirectlyInvocable => {
                self.client.close(POLICY_VIOLATION, UNAVAILABLE);
            }
            _ => self.client.close(TRY_AGAIN_LATER, NO_CAPACITY),
        }
    }
}

fn needs_new_connection(opened_with: &FunctionVersion, current: &FunctionVersion) -> bool {
    let old = &opened_with.spec.options;
    let new = &current.spec.options;
    opened_with.version != current.version
        && (old.ws_persistent
            || new.ws_persistent
            || old.ws_events != new.ws_events
            || old.frame_max() != new.frame_max()
            || old.queue() != new.queue()
            || old.ws_idle_timeout_sec != new.ws_idle_timeout_sec
            || old.ws_ping != new.ws_ping
            || old.ws_pong != new.ws_pong)
}

/// Close codes of WebSockets.
const NORMAL: u16 = 1000;
const POLICY_VIOLATION: u16 = 1008;
const FAILED: u16 = 1011;
const RESTART: u16 = 1012;
const TRY_AGAIN_LATER: u16 = 1013;
