//! A TCP connection that the guest reads and writes directly, without frames and without a buffer on the node.

use std::io::{self, ErrorKind};
use std::task::{Context, Poll};

use futures::FutureExt;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::TcpStream;

/// No call waits: each fails with [`ErrorKind::WouldBlock`] instead.
pub(crate) struct Socket(pub(super) TcpStream);

impl Socket {
    pub(crate) fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }

    pub(crate) fn write(&self, data: &[u8]) -> io::Result<usize> {
        self.0.try_write(data)
    }

    pub(crate) fn end_writing(&mut self) -> io::Result<()> {
        // A TCP stream has nothing to flush, so this is ready at once.
        let result = self.0.shutdown().now_or_never();
        result.unwrap_or(Err(ErrorKind::WouldBlock.into()))
    }

    /// A failed connection is ready too, and the next call gets its error.
    pub(super) fn is_ready(&self, interest: Interest) -> bool {
        let result = self.0.try_io(interest, || Ok(()));
        !result.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }

    pub(super) fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.0.poll_read_ready(cx).map(drop)
    }

    pub(super) fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.0.poll_write_ready(cx).map(drop)
    }
}
