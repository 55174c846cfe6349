//! The rest of preview 1: sockets, and changes of descriptors.
//!
//! Calls on a descriptor that is not open return `badf`. Calls on a standard stream return what they would for
//! a pipe.

use wasmtime::Caller;

use super::{Errno, to_errno};
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};

/// `on!(name(fd: u32, …) => ERRNO)`: `badf`, or the error when the descriptor is a standard stream.
macro_rules! on {
    ($name:ident($fd:ident: u32 $(, $arg:ident: $ty:ident)*) => $errno:ident) => {
        import!([no_effect, errno] $name($fd: u32 $(, $arg: $ty)*) -> u32 = |caller, fd $(, $arg)*| {
            $(let _: $ty = $arg;)*
            fail(caller, fd, Errno::$errno)
        })
    };
}

pub(super) const TABLE: &[Import] = &[
    on!(fd_fdstat_set_rights(fd: u32, base: u64, inheriting: u64) => NOTCAPABLE),
    import!([no_effect, errno] fd_renumber(fd: u32, to: u32) -> u32 = |caller, fd, to| renumber(caller, fd, to)),
    on!(sock_accept(fd: u32, flags: u32, accepted: u32) => NOTSOCK),
    on!(sock_recv(fd: u32, iovs: u32, count: u32, flags: u32, read: u32, out_flags: u32) => NOTSOCK),
    on!(sock_send(fd: u32, iovs: u32, count: u32, flags: u32, written: u32) => NOTSOCK),
];

fn fail(caller: &mut Caller<'_, Guest>, fd: u32, errno: Errno) -> Result<u32, wasmtime::Error> {
    to_errno(caller.data().stdio.get(fd).and(Err(errno)))
}

fn renumber(caller: &mut Caller<'_, Guest>, fd: u32, to: u32) -> Result<u32, wasmtime::Error> {
    let stdio = &caller.data().stdio;
    to_errno(stdio.get(fd).and(stdio.get(to)).and(Err(Errno::NOTSUP)))
}
