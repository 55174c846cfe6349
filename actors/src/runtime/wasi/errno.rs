//! The error numbers of WASI preview 1 that are used here.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Errno(pub(crate) u16);

impl Errno {
    pub(crate) const SUCCESS: Self = Self(0);
    /// There is nothing to read, or no room to write, yet.
    pub(crate) const AGAIN: Self = Self(6);
    /// The descriptor is not open.
    pub(crate) const BADF: Self = Self(8);
    /// A pointer is outside of the guest's memory.
    pub(crate) const FAULT: Self = Self(21);
    /// An argument is not valid.
    pub(crate) const INVAL: Self = Self(28);
    /// An I/O error occurred on the host.
    pub(crate) const IO: Self = Self(29);
    /// The descriptor is not a directory.
    pub(crate) const NOTDIR: Self = Self(54);
    /// The descriptor is not a socket.
    pub(crate) const NOTSOCK: Self = Self(57);
    /// The call is not supported.
    pub(crate) const NOTSUP: Self = Self(58);
    /// The operation takes no more input.
    pub(crate) const PIPE: Self = Self(64);
    /// A stream has no position.
    pub(crate) const SPIPE: Self = Self(70);
    /// The descriptor lacks the right.
    pub(crate) const NOTCAPABLE: Self = Self(76);
}
