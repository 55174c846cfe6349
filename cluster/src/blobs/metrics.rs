//! Metrics of the blob store.

use std::time::Instant;

use orama_proto::metrics::Counters;
use prometheus::{Histogram, IntCounter};

use super::BlobError;

const BUCKETS: &[f64] = &[0.0005, 0.002, 0.01, 0.05, 0.2, 1.0, 5.0];

orama_proto::metrics! {
    #[derive(Debug, Clone)]
    pub(super) struct Metrics {
        /// Blob writes, by result.
        puts: Counters(
            "orama_blob_puts_total",
            &[("result", &["stored", "present", "missing", "corrupt", "full", "io"])],
        ),
        /// Blob reads, by result.
        gets: Counters("orama_blob_gets_total", &[("result", &["ok", "missing", "corrupt", "full", "io"])]),
        /// Time to store a blob durably.
        put_seconds: Histogram("orama_blob_put_seconds", BUCKETS),
        /// Time to read and verify a blob.
        get_seconds: Histogram("orama_blob_get_seconds", BUCKETS),
        /// Bytes of blobs written to disk.
        written: IntCounter("orama_blob_written_bytes_total"),
        /// Bytes of blobs read and verified.
        read: IntCounter("orama_blob_read_bytes_total"),
        /// Blob files found damaged and set aside.
        pub(super) corrupt: IntCounter("orama_blob_corrupt_total"),
        /// Unreferenced blobs removed by garbage collection.
        pub(super) swept: IntCounter("orama_blob_swept_total"),
    }
}

impl Metrics {
    /// Counts a put. `Ok(true)` means that `len` bytes were written, and `Ok(false)` that they were already stored.
    pub(super) fn put(&self, since: Instant, len: usize, result: &Result<bool, BlobError>) {
        let result = match result {
            Ok(true) => {
                self.written.inc_by(len as u64);
                "stored"
            }
            Ok(false) => "present",
            Err(e) => name(e),
        };
        self.puts.with_label_values(&[result]).inc();
        self.put_seconds.observe(since.elapsed().as_secs_f64());
    }

    pub(super) fn get(&self, since: Instant, result: &Result<bytes::Bytes, BlobError>) {
        let result = match result {
            Ok(bytes) => {
                self.read.inc_by(bytes.len() as u64);
                "ok"
            }
            Err(e) => name(e),
        };
        self.gets.with_label_values(&[result]).inc();
        self.get_seconds.observe(since.elapsed().as_secs_f64());
    }
}

fn name(error: &BlobError) -> &'static str {
    match error {
        BlobError::Missing(_) => "missing",
        BlobError::Corrupt { .. } => "corrupt",
        BlobError::Full(_) => "full",
        BlobError::Io { .. } => "io",
    }
}
