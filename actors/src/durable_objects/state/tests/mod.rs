//! Tests of the parts that do no I/O.

mod alarm;
mod model;
mod turns;
