//! Sends the records of a worker node to members, because the worker may disappear at any time.

use std::time::{Duration, Instant};

use orama_cluster::{Cluster, JournalError, Lane, Service};
use orama_proto::invocation::InvocationRecord;
use orama_proto::journal::{JournalRequest, UsedResource};
use orama_proto::limits::MIB;
use orama_proto::{Namespace, NodeId, Timestamp};
use serde_bytes::ByteBuf;

use super::gather::encode;
use super::handle::Sink;
use crate::block_on::block_on;

/// How long a member may take to write records.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Roughly the bytes of records in one request. A single record may be larger.
const REQUEST_BYTES: usize = 4 * MIB;

pub(super) struct Sender {
    pub(super) cluster: Cluster,
}

impl Sender {
    /// The journal calls its sink on a thread that may block.
    fn send_blocking(&self, request: JournalRequest) -> Result<(), JournalError> {
        block_on(self.send(request)).map_err(|error| JournalError::Storage(error.to_string()))?
    }

    /// Tries one member after another until the request succeeds.
    async fn send(&self, request: JournalRequest) -> Result<(), JournalError> {
        let storage_error =
            |error: &dyn std::fmt::Display| JournalError::Storage(error.to_string());
        let request = bytes::Bytes::from(encode(&request)?);
        let mesh = self
            .cluster
            .mesh()
            .ok_or_else(|| storage_error(&"the worker has no mesh connections"))?;
        let mut members: Vec<NodeId> = self.cluster.linked().iter().map(|m| m.id).collect();
        // Each worker tries the members in a different order, which spreads the load.
        let local_id = self.cluster.node_id();
        members.sort_by_key(|member| member.0 ^ local_id.0);
        let mut result = Err(storage_error(&"no member can be reached"));
        for member in members {
            let deadline = Instant::now() + RESPONSE_TIMEOUT;
            let body = request.clone();
            let call = mesh.call(member, Lane::Calls, Service::Journal, body, deadline);
            result = call.await.map(drop).map_err(|error| storage_error(&error));
            if result.is_ok() {
                break;
            }
        }
        result
    }
}

impl Sink for Sender {
    fn append(&self, records: &[InvocationRecord]) -> Result<(), JournalError> {
        let mut request = Vec::new();
        let mut bytes = 0;
        for record in records {
            let encoded = record
                .encode()
                .map_err(|error| JournalError::Storage(error.to_string()))?;
            if bytes + encoded.len() > REQUEST_BYTES && !request.is_empty() {
                let full_request = JournalRequest::Keep(std::mem::take(&mut request));
                self.send_blocking(full_request)?;
                bytes = 0;
            }
            bytes += encoded.len();
            request.push(ByteBuf::from(encoded));
        }
        if request.is_empty() {
            Ok(())
        } else {
            self.send_blocking(JournalRequest::Keep(request))
        }
    }

    fn has_grown(&self) -> bool {
        false
    }

    fn prune(&self, _: Timestamp) -> Result<u64, JournalError> {
        Ok(0)
    }

    fn note_uses(&self, uses: &[(Namespace, UsedResource, Timestamp)]) -> Result<(), JournalError> {
        let request = JournalRequest::NoteUses(uses.to_vec());
        self.send_blocking(request)
    }

    fn is_local(&self) -> bool {
        false
    }
}
