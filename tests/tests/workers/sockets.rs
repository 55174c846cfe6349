//! Outbound TCP sockets and Hyperdrive.
