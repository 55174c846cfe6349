//! WebSockets over the HTTP client, so that TLS, proxies, credentials and errors are the same as for other
//! requests.

use reqwest::Method;
use reqwest::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::client::Client;
use super::error::Result;

pub type Socket = WebSocketStream<reqwest::Upgraded>;

impl Client {
    pub async fn socket(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Socket> {
        let key = generate_key();
        let request = self
            .build_request(Method::GET, path, query)?
            .header(CONNECTION, "Upgrade")
            .header(UPGRADE, "websocket")
            .header(SEC_WEBSOCKET_VERSION, "13")
            .header(SEC_WEBSOCKET_KEY, &key);
        let response = self.open(request).await?;
        let accepted = response.headers().get(SEC_WEBSOCKET_ACCEPT);
        if accepted.is_none_or(|value| value != derive_accept_key(key.as_bytes()).as_str()) {
            return Err(self.bad_response("the WebSocket handshake is invalid".into()));
        }
        let connection = response.upgrade().await.map_err(|e| self.unreachable(&e))?;
        Ok(WebSocketStream::from_raw_socket(connection, Role::Client, None).await)
    }
}
