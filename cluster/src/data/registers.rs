//! Registers: small linearizable values that a group replicates beside its databases. The live state records its
//! in-sync replicas in a register, and tests use registers to check a cluster.

use std::time::Instant;

use orama_proto::GroupId;
use orama_raft::QueueKey;

use super::command::{Command, Reply};
use super::wire::{Request, Response};
use super::{DataError, DataGroups, Expect, KEY_MAX_BYTES, LimitCause, VALUE_MAX_BYTES};

/// The register with the replica list of a group's live state.
pub(crate) const LIVE_RECORD_KEY: &str = "_orama/live";

impl DataGroups {
    /// Reads a register, linearizably.
    pub async fn register(
        &self,
        group: GroupId,
        key: &str,
        deadline: Instant,
    ) -> Result<Option<String>, DataError> {
        self.check_register(group, key, "")?;
        let fallback = match self.register_here(group, key, deadline).await {
            Ok(value) => return Ok(value),
            // Another replica may be running and able to reach the leader.
            Err(error @ (DataError::Unavailable(_) | DataError::Stopped { .. })) => error,
            Err(error) => return Err(error),
        };
        let key = key.to_owned();
        let request = Request::Get { group, key };
        let forwarded = self.forward_read(group, &request, deadline, fallback);
        match forwarded.await? {
            (Response::Value(value), _) => Ok(value),
            _ => Err(DataError::Unavailable(group)),
        }
    }

    /// Sets a register if it has the expected value.
    pub async fn set_register(
        &self,
        group: GroupId,
        key: &str,
        value: &str,
        expect: Expect,
        deadline: Instant,
    ) -> Result<(), DataError> {
        self.check_register(group, key, value)?;
        let key = key.to_owned();
        let value = value.to_owned();
        let command = Command::Register {
            key: key.clone(),
            value: value.clone(),
            expect: expect.clone(),
        };
        match self.set_here(group, &command, deadline).await {
            Some(Err(DataError::Unavailable(_))) if Instant::now() < deadline => {}
            Some(result) => return result,
            None => {}
        }
        let unavailable = DataError::Unavailable(group);
        let request = Request::Set {
            group,
            key,
            value,
            expect,
        };
        let forwarded = self.forward_write(group, &request, deadline, unavailable);
        match forwarded.await? {
            Response::Done => Ok(()),
            _ => Err(DataError::Unknown(group)),
        }
    }

    /// Whether the local replica is running and has received all committed entries. It does not wait for databases to
    /// apply them.
    pub(crate) async fn is_current(&self, group: GroupId, deadline: Instant) -> bool {
        self.register_here(group, "ready", deadline).await.is_ok()
    }

    /// Whether other nodes serve a group.
    pub(crate) async fn others_serve(&self, group: GroupId, deadline: Instant) -> bool {
        let key = "ready".to_owned();
        let request = Request::Get { group, key };
        let response = self.forward_read(group, &request, deadline, DataError::Unavailable(group));
        matches!(response.await, Ok((Response::Value(_), _)))
    }

    /// Reads a register locally, so the value may be stale. Also `None` without a replica.
    pub(crate) fn known_register(&self, group: GroupId, key: &str) -> Option<String> {
        let replica = self.replica(group)?;
        replica.machine.databases()?.register(key)
    }

    fn check_register(&self, group: GroupId, key: &str, value: &str) -> Result<(), DataError> {
        self.check_group(group)?;
        if key.len() > KEY_MAX_BYTES {
            return Err(LimitCause::KeySize.exceeded());
        }
        if key.starts_with(super::dropped::RESERVED_PREFIX) {
            return Err(LimitCause::ReservedKey.exceeded());
        }
        if value.len() > VALUE_MAX_BYTES {
            return Err(LimitCause::ValueSize.exceeded());
        }
        Ok(())
    }

    /// Reads a register on the local replica; `Unavailable` without a replica.
    pub(super) async fn register_here(
        &self,
        group: GroupId,
        key: &str,
        deadline: Instant,
    ) -> Result<Option<String>, DataError> {
        let replica = self
            .serving_replica(group)
            .ok_or(DataError::Unavailable(group))?;
        let confirmed = replica.group.confirm_in(QueueKey::GROUP, deadline).await;
        confirmed.map_err(|fault| DataError::from_read_fault(group, fault))?;
        let closed = DataError::Unavailable(group);
        Ok(replica.machine.databases().ok_or(closed)?.register(key))
    }

    /// Sets a register through the local replica; `None` without a replica.
    pub(super) async fn set_here(
        &self,
        group: GroupId,
        command: &Command,
        deadline: Instant,
    ) -> Option<Result<(), DataError>> {
        let replica = self.serving_replica(group)?;
        let bytes = match command.encode() {
            Ok(bytes) => bytes,
            Err(error) => {
                let why = error.to_string();
                return Some(Err(DataError::Stopped { group, why }));
            }
        };
        let proposed = self.propose(group, &replica, bytes, deadline).await;
        Some(proposed.and_then(|(_, reply)| match reply {
            Reply::Done => Ok(()),
            Reply::Differs(value) => Err(DataError::Differs(value)),
            Reply::Full => Err(LimitCause::RegisterCount.exceeded()),
            Reply::TooLong => Err(LimitCause::KeyOrValueSize.exceeded()),
            Reply::Outcome(_) | Reply::NotKnown => Err(DataError::Unknown(group)),
        }))
    }
}
