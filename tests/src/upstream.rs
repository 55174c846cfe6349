//! A mock of an external HTTP server on loopback. It records requests, and responds through the test's handler.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// A recorded request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordedRequest {
    /// Such as `POST /path`.
    pub line: String,
    /// Names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: String,
    /// The raw body.
    pub bytes: Vec<u8>,
}

impl RecordedRequest {
    /// A header's value, or an empty string if it is missing.
    pub fn header(&self, name: &str) -> &str {
        let found = self.headers.iter().find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value)
    }

    fn parse(head: &str) -> Self {
        let mut lines = head.lines();
        let line = lines.next().unwrap_or_default();
        let pair = |line: &str| {
            let (name, value) = line.split_once(": ")?;
            Some((name.to_ascii_lowercase(), value.to_owned()))
        };
        Self {
            line: line.trim_end_matches(" HTTP/1.1").to_owned(),
            headers: lines.filter_map(pair).collect(),
            body: String::new(),
            bytes: Vec::new(),
        }
    }
}

/// The server, which stops on drop.
pub struct Upstream {
    /// `http://ADDRESS`.
    pub url: String,
    requests: Arc<Mutex<Vec<RecordedRequest>>>,
    task: JoinHandle<()>,
}

impl Upstream {
    /// Starts a server that responds with the status and body that `handler` returns.
    pub async fn start(
        handler: impl Fn(&RecordedRequest) -> (u16, String) + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address");
        let requests = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&requests);
        let handler = Arc::new(handler);
        let task = tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let recorded = Arc::clone(&recorded);
                let handler = Arc::clone(&handler);
                tokio::spawn(async move {
                    // Clients may disconnect early.
                    let _ = serve(socket, &recorded, &*handler).await;
                });
            }
        });
        Self {
            url: format!("http://{address}"),
            requests,
            task,
        }
    }

    /// Returns and clears the recorded requests.
    pub fn take(&self) -> Vec<RecordedRequest> {
        std::mem::take(&mut self.requests.lock())
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Serves one request and closes the connection.
async fn serve(
    mut socket: TcpStream,
    recorded: &Mutex<Vec<RecordedRequest>>,
    handler: &(dyn Fn(&RecordedRequest) -> (u16, String) + Send + Sync),
) -> std::io::Result<()> {
    let mut bytes = Vec::new();
    let head_len = loop {
        if let Some(at) = bytes.windows(4).position(|four| four == b"\r\n\r\n") {
            break at;
        }
        if socket.read_buf(&mut bytes).await? == 0 {
            return Ok(());
        }
    };
    let mut request = RecordedRequest::parse(&String::from_utf8_lossy(&bytes[..head_len]));
    let rest = bytes.split_off(head_len + 4);
    let mut reader = BufReader::new(AsyncReadExt::chain(rest.as_slice(), &mut socket));
    if request.header("transfer-encoding") == "chunked" {
        request.bytes = read_chunks(&mut reader).await?;
    } else {
        request.bytes = vec![0; request.header("content-length").parse().unwrap_or(0)];
        reader.read_exact(&mut request.bytes).await?;
    }
    request.body = String::from_utf8_lossy(&request.bytes).into_owned();
    let (status, body) = handler(&request);
    recorded.lock().push(request);
    let length = body.len();
    let response = format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    socket.write_all(response.as_bytes()).await
}

/// Reads a chunked body. Fails if the connection closes before the last chunk.
async fn read_chunks(reader: &mut (impl AsyncBufRead + Unpin)) -> std::io::Result<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).await?;
        let length = usize::from_str_radix(line.trim(), 16).map_err(std::io::Error::other)?;
        let start = body.len();
        body.resize(start + length, 0);
        reader.read_exact(&mut body[start..]).await?;
        // The line break after the chunk.
        reader.read_exact(&mut [0; 2]).await?;
        if length == 0 {
            return Ok(body);
        }
    }
}
