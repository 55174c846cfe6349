//! The error numbers of WASI preview 1 that are used here.

use std::io::{self, ErrorKind};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Errno(pub(crate) u16);

impl Errno {
    pub(crate) const SUCCESS: Self = Self(0);
    /// There is nothing to read, or no room to write, yet.
    pub(crate) const AGAIN: Self = Self(6);
    /// The descriptor is not open.
    pub(crate) const BADF: Self = Self(8);
    pub(crate) const CONNREFUSED: Self = Self(14);
    pub(crate) const CONNRESET: Self = Self(15);
    pub(crate) const EXIST: Self = Self(20);
    /// A pointer is outside of the guest's memory.
    pub(crate) const FAULT: Self = Self(21);
    pub(crate) const HOSTUNREACH: Self = Self(23);
    /// An argument is not valid.
    pub(crate) const INVAL: Self = Self(28);
    /// An I/O error occurred on the host.
    pub(crate) const IO: Self = Self(29);
    pub(crate) const ISDIR: Self = Self(31);
    /// Too many files are open.
    pub(crate) const MFILE: Self = Self(33);
    pub(crate) const NAMETOOLONG: Self = Self(37);
    pub(crate) const NETUNREACH: Self = Self(40);
    /// The file does not exist.
    pub(crate) const NOENT: Self = Self(44);
    /// There is no space for more files.
    pub(crate) const NOSPC: Self = Self(51);
    pub(crate) const NOTCONN: Self = Self(53);
    /// The descriptor is not a directory.
    pub(crate) const NOTDIR: Self = Self(54);
    pub(crate) const NOTEMPTY: Self = Self(55);
    /// The descriptor is not a socket.
    pub(crate) const NOTSOCK: Self = Self(57);
    /// The call is not supported.
    pub(crate) const NOTSUP: Self = Self(58);
    /// The operation takes no more input.
    pub(crate) const PIPE: Self = Self(64);
    /// The directory cannot be changed.
    pub(crate) const ROFS: Self = Self(69);
    /// A stream has no position.
    pub(crate) const SPIPE: Self = Self(70);
    pub(crate) const TIMEDOUT: Self = Self(73);
    /// The descriptor lacks the right.
    pub(crate) const NOTCAPABLE: Self = Self(76);
}

/// The error of a connection.
impl From<io::Error> for Errno {
    fn from(error: io::Error) -> Self {
        error.kind().into()
    }
}

impl From<ErrorKind> for Errno {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::WouldBlock => Self::AGAIN,
            ErrorKind::ConnectionRefused => Self::CONNREFUSED,
            ErrorKind::ConnectionReset => Self::CONNRESET,
            ErrorKind::HostUnreachable => Self::HOSTUNREACH,
            ErrorKind::NetworkUnreachable => Self::NETUNREACH,
            ErrorKind::NotConnected => Self::NOTCONN,
            ErrorKind::BrokenPipe => Self::PIPE,
            ErrorKind::TimedOut => Self::TIMEDOUT,
            _ => Self::IO,
        }
    }
}
