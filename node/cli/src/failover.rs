//! Moves a request to the next gateway of an environment, but only if no connection was made. So no request is sent
//! twice.

use std::sync::atomic::{AtomicUsize, Ordering};

use reqwest::{Client, Request, RequestBuilder, Response, Result, Url};

use crate::client::CALL_TIMEOUT;
use crate::environments::normalized_url;

pub struct Gateways {
    /// At least one. Requests are built for the first.
    urls: Vec<String>,
    current: AtomicUsize,
}

impl Gateways {
    pub fn new(urls: &[Url]) -> Self {
        Self {
            urls: urls.iter().map(normalized_url).collect(),
            current: AtomicUsize::new(0),
        }
    }

    /// The gateway that was tried last.
    pub fn current(&self) -> &str {
        &self.urls[self.current.load(Ordering::Relaxed)]
    }

    pub async fn send(&self, request: RequestBuilder) -> Result<Response> {
        let (client, request) = request.build_split();
        let request = request?;
        if self.urls.len() > 1 && request.try_clone().is_none() {
            // A streamed body has only one try, so another request finds its gateway.
            let probe = client.get(format!("{}/v1/health", self.urls[0]));
            self.try_each(&client, probe.timeout(CALL_TIMEOUT).build()?)
                .await?;
        }
        self.try_each(&client, request).await
    }

    async fn try_each(&self, client: &Client, mut request: Request) -> Result<Response> {
        let first = self.current.load(Ordering::Relaxed);
        let mut index = first;
        loop {
            let next = (index + 1) % self.urls.len();
            let copy = request.try_clone().filter(|_| next != first);
            let moved = request
                .url()
                .as_str()
                .replacen(&self.urls[0], &self.urls[index], 1);
            *request.url_mut() = client.get(moved).build()?.url().clone();
            match (client.execute(request).await, copy) {
                (Err(error), Some(copy)) if error.is_connect() => request = copy,
                (result, _) => return result,
            }
            index = next;
            self.current.store(index, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use reqwest::multipart::Form;
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpSocket};

    use crate::client::{CALL_TIMEOUT, Client};
    use crate::scripted::ScriptedGateway;

    fn client(first: std::net::SocketAddr, second: &ScriptedGateway) -> Client {
        let first = format!("http://{first}/prefix").parse().unwrap();
        Client::with_fallbacks(first, &[second.url.parse().unwrap()], None).unwrap()
    }

    #[tokio::test]
    async fn writes_and_uploads_move_on_from_a_closed_port() {
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let second =
            ScriptedGateway::start(["1", "2", "3"].map(|body| (200, body.into())).into()).await;
        let client = || client(closed.local_addr().unwrap(), &second);
        assert_eq!(client().post(&["a"], &1).await.unwrap().body, "1");
        let form = Form::new().text("a", "b");
        assert_eq!(
            client()
                .form(&["a"], &[], form, CALL_TIMEOUT)
                .await
                .unwrap()
                .body,
            "3"
        );
    }

    #[tokio::test]
    async fn a_write_whose_outcome_is_unknown_is_not_repeated() {
        let first = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let second = ScriptedGateway::start(vec![(200, "{}".into())]).await;
        let client = client(first.local_addr().unwrap(), &second);
        tokio::spawn(async move {
            crate::scripted::pass_version_check(&first).await;
            first.accept().await.unwrap().0.read_u8().await
        });
        assert!(client.post(&["a"], &1).await.is_err());
        assert_eq!(client.post(&["a"], &1).await.unwrap().body, "{}");
    }
}
