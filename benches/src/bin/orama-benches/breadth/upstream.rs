//! A server that sends as many bytes as it is asked for: by `GET /SIZE`, or by a line with the size and without HTTP.

use std::sync::Arc;

use anyhow::Context as _;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// Returns the port.
pub(super) async fn start(content: Vec<u8>) -> anyhow::Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    let content: Arc<[u8]> = content.into();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            // A failure shows in the function's response.
            tokio::spawn(serve(socket, content.clone()));
        }
    });
    Ok(port)
}

async fn serve(socket: TcpStream, content: Arc<[u8]>) -> anyhow::Result<()> {
    socket.set_nodelay(true)?;
    let (reader, mut writer) = socket.into_split();
    let mut lines = BufReader::new(reader).lines();
    while let Some(line) = lines.next_line().await? {
        let Some(target) = line.strip_prefix("GET /") else {
            return Ok(writer.write_all(&content[..line.parse()?]).await?);
        };
        let size = target.split(' ').next().context("no size")?.parse()?;
        while lines.next_line().await?.is_some_and(|it| !it.is_empty()) {}
        let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {size}\r\n\r\n");
        let response = [head.as_bytes(), &content[..size]].concat();
        writer.write_all(&response).await?;
    }
    Ok(())
}
