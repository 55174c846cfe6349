//! Queue producers and consumers.
