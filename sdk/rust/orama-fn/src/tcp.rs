//! Outbound TCP connections, with optional TLS.

use std::io::{self, Read, Write};

use crate::descriptor::{seal_turn, Operation};
use crate::frames::FAILURE;
use crate::host::call;
use crate::{Error, Result};

// The commands of `tcp_send`.
const READ: u32 = 2;
const WRITE: u32 = 3;
const SHUTDOWN: u32 = 4;
const START_TLS: u32 = 5;
const CHUNK_MAX_BYTES: usize = 64 * 1024;

/// A TCP connection, on a port that the operator has opened. Reads and writes block, and dropping it closes it.
#[derive(Debug)]
pub struct TcpStream {
    frames: Operation,
    /// Bytes that have arrived, and have not been read.
    received: io::Cursor<Vec<u8>>,
    /// Why the connection has failed. Every further call fails too.
    failure: Option<String>,
}

impl TcpStream {
    /// Connects to `HOST:PORT`.
    pub fn connect(address: &str) -> Result<Self> {
        let connect = || {
            seal_turn()?;
            let mut stream = Self {
                frames: Operation::new(call!(tcp_start(address)))?,
                received: io::Cursor::default(),
                failure: None,
            };
            stream.reply().map(|_| stream)
        };
        connect().map_err(|error| Error::from_io("connect", error))
    }

    /// Continues with TLS. The node verifies that the server has a certificate for `server_name`.
    pub fn start_tls(&mut self, server_name: &str) -> Result<()> {
        if server_name.len() > CHUNK_MAX_BYTES {
            return Err(Error::invalid("start TLS", "the name is too long"));
        }
        // An attacker on the path could have sent them.
        if self.received.position() < self.received.get_ref().len() as u64 {
            return Err(Error::invalid(
                "start TLS",
                "bytes from before TLS are unread",
            ));
        }
        let started = self.command(START_TLS, server_name.as_bytes());
        started
            .map(drop)
            .map_err(|error| Error::from_io("start TLS", error))
    }

    /// Ends the writing side. The server's bytes can still be read.
    pub fn shutdown_write(&mut self) -> io::Result<()> {
        self.command(SHUTDOWN, &[]).map(drop)
    }

    fn command(&mut self, kind: u32, data: &[u8]) -> io::Result<Vec<u8>> {
        seal_turn()?;
        let descriptor = self.frames.descriptor();
        // If the connection has failed, the command is rejected, and the next frame says why.
        // SAFETY: the platform reads the data before it returns, and nothing else.
        #[allow(unused_unsafe)]
        unsafe {
            crate::host::tcp_send(descriptor, kind, data.as_ptr(), data.len())
        };
        self.reply()
    }

    /// The data of the next frame.
    fn reply(&mut self) -> io::Result<Vec<u8>> {
        if let Some(failure) = &self.failure {
            return Err(io::Error::other(failure.clone()));
        }
        let mut kind = [0];
        let mut length = [0; 4];
        self.frames.read_exact(&mut kind)?;
        self.frames.read_exact(&mut length)?;
        let mut data = vec![0; u32::from_le_bytes(length) as usize];
        self.frames.read_exact(&mut data)?;
        if kind != [FAILURE] {
            return Ok(data);
        }
        self.failure = Some(String::from_utf8_lossy(&data).into_owned());
        self.reply()
    }
}

impl Read for TcpStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.received.read(buffer)? {
            0 if !buffer.is_empty() => {
                self.received = io::Cursor::new(self.command(READ, &[])?);
                self.received.read(buffer)
            }
            length => Ok(length),
        }
    }
}

impl Write for TcpStream {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let chunk = &data[..data.len().min(CHUNK_MAX_BYTES)];
        self.command(WRITE, chunk).map(|_| chunk.len())
    }

    /// Each write has been sent when it returns.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
