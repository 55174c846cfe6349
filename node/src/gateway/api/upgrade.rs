//! WebSocket upgrades of sites and of `/v1/invoke`. The function runs once, and responds with the end of a socket pair.
//! From then on the connection depends only on that end.

use std::sync::Arc;
use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::http::header::SEC_WEBSOCKET_PROTOCOL;
use actix_ws::{CloseCode, CloseReason};
use bytes::Bytes;
use orama_actors::Platform;
use orama_actors::invoke::Invoke;
use orama_actors::runtime::HttpExchange;
use orama_proto::Namespace;
use orama_proto::function::FunctionVersion;
use orama_proto::http::HttpSummary;
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::limits::{DURABLE_MESSAGE_MAX_BYTES, SOCKET_FRAME_MAX_BYTES};

use super::function_socket::until_access_revoked;
use super::outcome::Tracker;
use super::{Api, HttpResult, canary};
use crate::gateway::path::FunctionRef;
use crate::gateway::pipeline::{Call, Upgrade};
use crate::gateway::request_head::{self, Purpose};
use crate::gateway::sockets::{SocketCredential, SocketRules, close_reason};
use crate::gateway::upload::Held;

/// All that an open socket keeps of its request.
struct Access {
    platform: Platform,
    namespace: Namespace,
    requested: FunctionRef,
    credential: Arc<SocketCredential>,
    /// Whether the namespace's limits apply to the caller.
    is_tenant: bool,
    idle_timeout_secs: u32,
}

impl SocketRules for Access {
    fn idle_timeout(&self) -> Option<Duration> {
        (self.idle_timeout_secs > 0).then(|| Duration::from_secs(self.idle_timeout_secs.into()))
    }

    async fn admit_message(&self) -> Result<(), CloseReason> {
        let quotas = self.platform.quotas();
        if !self.is_tenant || quotas.is_empty() {
            return Ok(());
        }
        // Boxed, so that idle sockets do not hold memory for this future.
        let admitted = Box::pin(quotas.await_pair_message(self.namespace.as_str())).await;
        admitted.map_err(|_| close_reason(CloseCode::Again, "rate limit exceeded"))
    }

    async fn until_denied(&self) -> CloseReason {
        let credential = &*self.credential;
        tokio::select! {
            reason = credential.until_invalid() => reason,
            reason = until_access_revoked(&self.platform, &self.namespace, &self.requested, credential) => reason,
        }
    }
}

impl Api {
    /// Runs the function for an upgrade. `resolved` is the version that will run, according to local metadata.
    pub(super) async fn run_upgrade(
        &self,
        call: &Call,
        upgrade: Upgrade,
        namespace: Namespace,
        requested: FunctionRef,
        resolved: Option<&FunctionVersion>,
        tracker: &mut Option<Box<Tracker>>,
    ) -> HttpResult {
        let platform = &self.platform;
        let admitted = self.admit(call, &namespace, &requested).await?;
        let canary = resolved.and_then(|it| canary::still_running(platform, it));
        let function = canary.unwrap_or(admitted);
        let options = &function.spec.options;
        let is_tenant = *call.principal != Principal::Admin;
        if is_tenant {
            platform.quotas().check_invocation(namespace.as_str())?;
        }
        // The handshake and the limits are checked first, so that no function sees a client that cannot stay.
        let Upgrade { frames, credential } = upgrade;
        let limit = message_max(&function);
        let opened = self
            .sockets
            .open(&namespace, &call.request, frames, limit, &[]);
        let (mut handshake, socket) = opened.await?;
        let credential = SocketCredential::without_renewal(platform, &namespace, call, credential);
        let http =
            HttpExchange::upgrade(self.request_head(call, Some(&function), Purpose::Handshake));
        if requested.version.is_none() {
            http.follow_deploys();
        }
        let path = request_head::own_path(call.request.uri().path(), call.route.kind);
        let invoke = Invoke {
            request_id: call.request_id.clone(),
            namespace: namespace.clone(),
            name: requested.name.clone(),
            version: requested.version,
            canary: Some(Arc::clone(&function)),
            principal: Arc::clone(&call.principal),
            kind: InvocationKind::SocketPair,
            trigger: Trigger::Http,
            lineage: Lineage::ROOT,
            http_request: Some(Arc::clone(&http)),
            http_summary: Some(HttpSummary::new(call.request.method().as_str(), path)),
            input: Bytes::new(),
            repeatable: false,
        };
        if let Some(tracker) = tracker {
            tracker.invoked();
            let client = tracker.client.clone();
            http.on_failure(Arc::new(move || client.count_failure()));
        }
        let held = Held::Memory(None);
        let response = self
            .invoke_streaming(
                invoke,
                None,
                held,
                false,
                options.keeps_stream_length(),
                tracker,
            )
            .await?;
        let Some(end) = http.take_socket() else {
            return Ok(response);
        };
        add_headers(&mut handshake, &response);
        let access = Access {
            platform: platform.clone(),
            namespace,
            requested,
            credential,
            is_tenant,
            idle_timeout_secs: options.ws_idle_timeout_sec,
        };
        let sockets = Arc::clone(&self.sockets);
        // Only a guest that still runs keeps the request in memory.
        let http = Arc::downgrade(&http);
        actix_web::rt::spawn(async move {
            let bodies = access.platform.bodies().for_namespace(&access.namespace);
            sockets.pump(socket, end, bodies, &access).await;
            if let Some(http) = http.upgrade() {
                http.socket_closed();
            }
        });
        Ok(handshake)
    }
}

/// The largest message of a client: workerd's limit, unless one such message could use up the function's memory.
fn message_max(function: &FunctionVersion) -> usize {
    let spec = &function.spec;
    if spec.options.ws_max_frame_bytes > 0 {
        return spec.options.frame_max();
    }
    (spec.memory_limit_bytes() / 4).clamp(SOCKET_FRAME_MAX_BYTES, DURABLE_MESSAGE_MAX_BYTES)
}

/// Adds the function's headers to the handshake. Of the protocol's own headers it may set only the subprotocol.
fn add_headers(handshake: &mut HttpResponse, response: &HttpResponse) {
    for (name, value) in response.headers() {
        if name == SEC_WEBSOCKET_PROTOCOL || !name.as_str().starts_with("sec-websocket-") {
            handshake.headers_mut().append(name.clone(), value.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::http::HttpHead;

    use super::super::function_response::custom_response;
    use super::*;

    #[test]
    fn a_function_cannot_change_the_handshake() {
        let headers = [
            ("Set-Cookie", "a=1"),
            ("Set-Cookie", "b=2"),
            ("Sec-WebSocket-Protocol", "chat"),
            ("Sec-WebSocket-Accept", "other"),
            ("Sec-WebSocket-Extensions", "permessage-deflate"),
            ("Upgrade", "h2c"),
            ("Content-Length", "5"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let head = HttpHead {
            status: 101,
            headers: headers.into(),
        };
        let mut handshake = HttpResponse::SwitchingProtocols()
            .insert_header(("sec-websocket-accept", "own"))
            .finish();
        add_headers(&mut handshake, &custom_response(head, Bytes::new(), false));
        let headers = handshake.headers();
        assert_eq!(headers.len(), 4);
        assert_eq!(headers.get_all("set-cookie").count(), 2);
        assert_eq!(headers.get("sec-websocket-protocol").unwrap(), "chat");
        assert_eq!(headers.get("sec-websocket-accept").unwrap(), "own");
    }
}
