//! The algorithms behind the Web APIs of JavaScript functions. They have no I/O, clock or tenant.
