//! Non-blocking WASI descriptors: those of operations, and stdin.

use std::cell::Cell;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};

const CHUNK_BYTES: usize = 64 * 1024;

type Seal = fn() -> io::Result<()>;

thread_local! {
    /// Set in a Durable Object. It is a variable so that other functions do not import the host function.
    pub(crate) static SEAL_TURN: Cell<Option<Seal>> = const { Cell::new(None) };
    /// The number of the current invocation.
    static INVOCATION: Cell<u64> = const { Cell::new(0) };
}

/// Ends the turn of a Durable Object before it starts or feeds an operation. The platform holds an operation back until
/// the object's earlier writes are committed, which they cannot be while their turn is open.
pub(crate) fn seal_turn() -> io::Result<()> {
    SEAL_TURN.get().map_or(Ok(()), |seal| seal())
}

/// Host work in progress. Reading it yields its frames, and dropping it cancels it.
#[derive(Debug)]
pub(crate) struct Operation {
    descriptor: u32,
    /// Frames that arrived while the input was being sent.
    received: VecDeque<u8>,
}

impl Operation {
    /// Takes the result of a `…_start` host function.
    pub(crate) fn new(descriptor: u32) -> io::Result<Self> {
        match descriptor {
            0 => Err(io::Error::other(crate::host::failure("start"))),
            _ => Ok(Self {
                descriptor,
                received: VecDeque::new(),
            }),
        }
    }

    pub(crate) fn descriptor(&self) -> u32 {
        self.descriptor
    }

    /// Sends the operation's input and ends it. If the operation takes no more input, its frames say why.
    pub(crate) fn send(&mut self, input: &mut dyn Read) -> io::Result<()> {
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            let read = input.read(&mut chunk);
            seal_turn()?;
            let length = match read {
                Ok(0) => break,
                Ok(length) => length,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            match self.write_all(&chunk[..length]) {
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
                result => result?,
            }
        }
        wasi::end_input(self.descriptor);
        Ok(())
    }

    fn write_all(&mut self, mut data: &[u8]) -> io::Result<()> {
        while !data.is_empty() {
            match wasi::write(self.descriptor, data) {
                Ok(written) => data = &data[written..],
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.wait_for_room()?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Keeps reading meanwhile, because a server that responds early may not read on until its response is read.
    fn wait_for_room(&mut self) -> io::Result<()> {
        wasi::wait(self.descriptor, [wasi::READABLE, wasi::WRITABLE]);
        let mut buffer = [0; 8192];
        match wasi::read(self.descriptor, &mut buffer) {
            Ok(0) => return Err(ErrorKind::BrokenPipe.into()),
            Ok(length) => self.received.extend(&buffer[..length]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl Read for Operation {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.received.is_empty() {
            read_waiting(self.descriptor, buffer)
        } else {
            self.received.read(buffer)
        }
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        wasi::close(self.descriptor);
    }
}

/// The input of an invocation, for [`run_reader`](crate::run_reader). If a streamed request body breaks off, reading
/// it fails. So does reading it in a later invocation.
#[derive(Debug)]
pub struct Input {
    invocation: u64,
}

impl Input {
    const STDIN: u32 = 0;

    pub(crate) fn open() -> Self {
        // A snapshot is taken at the first read. Without this one, it would skip the call that follows.
        let _ = wasi::read(Self::STDIN, &mut []);
        // A blocking read would wait for a full buffer, and stop the invocation instead of failing.
        wasi::set_nonblocking(Self::STDIN);
        Self {
            invocation: INVOCATION.get(),
        }
    }

    /// Call it before stdin gets the next caller's input.
    pub(crate) fn end() {
        INVOCATION.set(INVOCATION.get() + 1);
    }
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.invocation != INVOCATION.get() {
            Err(io::Error::other(
                "the input cannot be read after its invocation has ended",
            ))
        } else if cfg!(target_family = "wasm") {
            read_waiting(Self::STDIN, buffer)
        } else {
            io::stdin().read(buffer)
        }
    }
}

fn read_waiting(descriptor: u32, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match wasi::read(descriptor, buffer) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                wasi::wait(descriptor, [wasi::READABLE]);
            }
            result => return result,
        }
    }
}

#[cfg(target_family = "wasm")]
mod wasi {
    use std::io;

    pub const READABLE: u64 = 1;
    pub const WRITABLE: u64 = 2;

    #[link(wasm_import_module = "wasi_snapshot_preview1")]
    extern "C" {
        fn fd_read(fd: u32, buffers: *const [usize; 2], count: usize, read: *mut usize) -> i32;
        fn fd_write(fd: u32, buffers: *const [usize; 2], count: usize, written: *mut usize) -> i32;
        fn fd_fdstat_set_flags(fd: u32, flags: u32) -> i32;
        fn fd_close(fd: u32) -> i32;
        fn sock_shutdown(fd: u32, how: u32) -> i32;
        fn poll_oneoff(
            subscriptions: *const [u64; 6],
            events: *mut [u64; 4],
            count: usize,
            stored: *mut usize,
        ) -> i32;
    }

    fn transferred(errno: i32, count: usize) -> io::Result<usize> {
        match errno {
            0 => Ok(count),
            _ => Err(io::Error::from_raw_os_error(errno)),
        }
    }

    pub fn read(fd: u32, buffer: &mut [u8]) -> io::Result<usize> {
        let buffers = [buffer.as_mut_ptr() as usize, buffer.len()];
        let mut count = 0;
        // SAFETY: the platform writes only to the buffer and to `count`.
        let errno = unsafe { fd_read(fd, &buffers, 1, &mut count) };
        transferred(errno, count)
    }

    pub fn write(fd: u32, data: &[u8]) -> io::Result<usize> {
        let buffers = [data.as_ptr() as usize, data.len()];
        let mut count = 0;
        // SAFETY: the platform reads only the data, and writes only to `count`.
        let errno = unsafe { fd_write(fd, &buffers, 1, &mut count) };
        transferred(errno, count)
    }

    /// Waits for any of the events.
    pub fn wait<const N: usize>(fd: u32, kinds: [u64; N]) {
        // WASI's `subscription`: user data, the kind of event, the descriptor, and padding.
        let subscriptions = kinds.map(|kind| [0, kind, fd.into(), 0, 0, 0]);
        let mut events = [[0; 4]; N];
        // SAFETY: both arrays have N elements of WASI's sizes.
        unsafe { poll_oneoff(subscriptions.as_ptr(), events.as_mut_ptr(), N, &mut 0) };
    }

    pub fn set_nonblocking(fd: u32) {
        const NONBLOCK: u32 = 4;
        // SAFETY: it takes no pointer.
        unsafe { fd_fdstat_set_flags(fd, NONBLOCK) };
    }

    pub fn end_input(fd: u32) {
        const WRITE: u32 = 2;
        // SAFETY: it takes no pointer.
        unsafe { sock_shutdown(fd, WRITE) };
    }

    pub fn close(fd: u32) {
        // SAFETY: only its owner closes a descriptor.
        unsafe { fd_close(fd) };
    }
}

/// Native tests never get a descriptor.
#[cfg(not(target_family = "wasm"))]
mod wasi {
    use std::io;

    pub const READABLE: u64 = 1;
    pub const WRITABLE: u64 = 2;

    pub fn read(_: u32, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn write(_: u32, _: &[u8]) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn wait<const N: usize>(_: u32, _: [u64; N]) {}

    pub fn set_nonblocking(_: u32) {}

    pub fn end_input(_: u32) {}

    pub fn close(_: u32) {}
}
