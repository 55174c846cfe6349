//! Passes the events of one connection to its function, one after the other.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::FusedFuture;
use orama_actors::Platform;
use orama_actors::admission::rate_limit::ClientRequest;
use orama_actors::invoke::{Handled, Invoke, SocketSession};
use orama_actors::sockets::ClientConnection;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::frames::response_frame;
use super::{CHECK_INTERVAL, ClientFrame, UNAVAILABLE};
use crate::gateway::api::canary;
use crate::gateway::api::outcome::{CountedClient, count_call};
use crate::gateway::client_address::ClientAddress;
use crate::gateway::path::FunctionRef;
use crate::gateway::sockets::SocketCredential;

/// After a deploy, clients with an instance of the previous version are disconnected at random times within this
/// period, so that they do not all reconnect at once.
const REPLACEMENT_SPREAD: Duration = Duration::from_secs(10);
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
}

impl CloseCause {
    fn as_str(self) -> &'static str {
        match self {
            Self::ClientLeft => "client_disconnect",
            Self::Shutdown => "server_shutdown",
            Self::Idle => "idle_timeout",
            Self::Replaced => "new_version",
        }
    }
}

impl Session {
    /// The version that the client requested, or its canary until that ends.
    fn version(&self) -> Option<u64> {
        let canary = canary::still_running(&self.platform, &self.function);
        self.requested.version.or(canary.map(|it| it.version))
    }

    /// Passes frames to the function, one after the other, until there are no more.
    pub(super) async fn handle_frames(
        self,
        frames: mpsc::Receiver<ClientFrame>,
        is_stopping: impl Fn() -> bool,
    ) {
        if self.function.spec.options.ws_persistent {
            Box::pin(self.run_persistent(frames, is_stopping)).await;
        } else {
            self.invoke_each(frames, is_stopping).await;
        }
    }

    async fn next(
        &self,
        frames: &mut mpsc::Receiver<ClientFrame>,
        is_stopping: &impl Fn() -> bool,
    ) -> Result<ClientFrame, CloseCause> {
        let idle = self.function.spec.options.ws_idle_timeout_sec;
        let next = match idle {
            0 => frames.recv().await,
            seconds => timeout(Duration::from_secs(seconds.into()), frames.recv())
                .await
                .map_err(|_| CloseCause::Idle)?,
        };
        next.ok_or_else(|| {
            if is_stopping() {
                CloseCause::Shutdown
            } else {
                CloseCause::ClientLeft
            }
        })
    }

    async fn invoke_each(
        self,
        mut frames: mpsc::Receiver<ClientFrame>,
        is_stopping: impl Fn() -> bool,
    ) {
        loop {
            let frame = match self.next(&mut frames, &is_stopping).await {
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
                http_request: None,
                http_summary: None,
                input: frame.data,
                repeatable: false,
            };
            let started = std::time::Instant::now();
            // Boxed, so that idle sockets do not hold memory for this large future.
            let invocation = Box::pin(self.platform.invoker().invoke(invoke));
            let completed = count_call(self.counted.as_ref(), invocation, |_| false).await;
            let response = response_frame(&request_id, completed, started.elapsed());
            self.client.send(response).await;
        }
    }

    async fn run_persistent(
        self,
        mut frames: mpsc::Receiver<ClientFrame>,
        is_stopping: impl Fn() -> bool,
    ) {
        let principal = self.credential.principal();
        let function = Arc::clone(&self.function);
        let opened = SocketSession::open(
            self.platform.invoker(),
            function,
            &principal,
            self.client.id(),
            self.protocol.as_deref(),
        );
        let opened = count_call(self.counted.as_ref(), Box::pin(opened), |it| it.has_failed);
        let instance = match opened.await.map(|it| it.value) {
            Ok(Some(instance)) => instance,
            Ok(None) => {
                return self
                    .client
                    .close(POLICY_VIOLATION, "the function rejected this client");
            }
            Err(error) => return self.fail(&error),
        };
        let mut replaced = pin!(self.replaced().fuse());
        let reason = loop {
            let next = tokio::select! {
                biased;
                // Frames that are already queued are still handled.
                () = &mut replaced => {
                    frames.close();
                    continue;
                }
                next = self.next(&mut frames, &is_stopping) => next,
                _ = instance.rest() => {
                    self.client.close(TRY_AGAIN_LATER, NO_MEMORY);
                    break "handler_error";
                }
            };
            let frame = match next {
                Ok(frame) => frame,
                Err(mut cause) => {
                    if replaced.is_terminated() {
                        cause = CloseCause::Replaced;
                    }
                    self.close_instance(instance, cause.as_str()).await;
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
            let delivery = Box::pin(self.frame(&instance, frame.data));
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
        self.close_instance(instance, reason).await;
    }

    async fn close_instance(&self, instance: SocketSession, reason: &'static str) {
        let has_failed = instance.close(&self.credential.principal(), reason).await;
        if let Some(client) = self.counted.as_ref().filter(|_| has_failed) {
            client.count_failure();
        }
    }

    /// Waits until the function has a new version, and then for a random delay. A client that requested a specific
    /// version keeps it. An aborted canary is replaced without the delay.
    async fn replaced(&self) {
        let meta = self.platform.meta();
        let name = &self.requested.name;
        let mut changes = meta.changes();
        loop {
            let current = meta.resolve(&self.namespace, name, self.version());
            let own = meta.function(&self.namespace, name, Some(self.function.version));
            if own.is_some_and(|own| own.is_aborted()) {
                return;
            }
            if current.is_some_and(|current| current.version != self.function.version) {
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
        } else if self.function.spec.options.ws_persistent {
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
            CloseCause::ClientLeft => {}
        }
    }

    async fn frame(
        &self,
        instance: &SocketSession,
        frame: Bytes,
    ) -> Result<Handled<bool>, ApiError> {
        let principal = self.credential.principal();
        let FunctionRef { name, version } = &self.requested;
        let invoker = self.platform.invoker();
        // Checks access for each frame, because the function may have been disabled or its permissions changed.
        let invocable = invoker.target(&principal, &self.namespace, name, *version);
        invocable.await?;
        instance.frame(&principal, frame).await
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
            _ => self.client.close(
                TRY_AGAIN_LATER,
                "no capacity for the function now; try again",
            ),
        }
    }
}

/// Close codes of WebSockets.
const NORMAL: u16 = 1000;
const POLICY_VIOLATION: u16 = 1008;
const FAILED: u16 = 1011;
const RESTART: u16 = 1012;
const TRY_AGAIN_LATER: u16 = 1013;
