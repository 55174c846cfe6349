//! Starters of web frameworks.
