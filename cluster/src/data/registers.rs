//! Registers: small linearizable values that a group replicates beside its databases. The live
//! state notes in one which nodes have a copy of it, and tests check a cluster by them.

use std::time::Instant;

use orama_proto::GroupId;
use orama_raft::QueueKey;

use super::command::{Command, Reply};
use super::wire::{Request, Response};
use super::{DataError, DataGroups, Expect, KEY_MAX_BYTES, REGISTERS_MAX, VALUE_MAX_BYTES};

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
            Some(Ok(value)) => return Ok(value),
            // Another replica may reach the leader, or not be broken as this one is.
            Some(Err(error @ (DataError::Unavailable(_) | DataError::Stopped { .. }))) => error,
            Some(Err(error)) => return Err(error),
            None => DataError::Unavailable(group),
        };
        let request = Request::Get {
            group,
            key: key.to_owned(),
        };
        match self.ask_read(group, &request, deadline, fallback).await? {
            (Response::Value(value), _) => Ok(value),
            _ => Err(DataError::Unavailable(group)),
        }
    }

    /// Sets a register when it is as expected.
    pub async fn set_register(
        &self,
        group: GroupId,
        key: &str,
        value: &str,
        expect: Expect,
        deadline: Instant,
    ) -> Result<(), DataError> {
        self.check_register(group, key, value)?;
        let (key, value) = (key.to_owned(), value.to_owned());
        let command = Command::Register {
            key: key.clone(),
            value: value.clone(),
            expect: expect.clone(),
        };
        match self.set_here(group, &command, deadline).await {
            Some(Err(DataError::Unavailable(_))) if Instant::now() < deadline => {}
            Some(done) => return done,
            None => {}
        }
        let unavailable = DataError::Unavailable(group);
        let request = Request::Set {
            group,
            key,
            value,
            expect,
        };
        match self
            .ask_write(group, &request, deadline, unavailable)
            .await?
        {
            Response::Done => Ok(()),
            _ => Err(DataError::Unknown(group)),
        }
    }

    /// Whether this node's replica runs and has received everything that was decided until now. Databases may
    /// still be applying it: one tenant's long entry must not make the node unready.
    pub(crate) async fn is_current(&self, group: GroupId, deadline: Instant) -> bool {
        matches!(
            self.register_here(group, "ready", deadline).await,
            Some(Ok(_))
        )
    }

    /// Whether other nodes serve a group.
    pub(crate) async fn others_serve(&self, group: GroupId, deadline: Instant) -> bool {
        let key = "ready".to_owned();
        let request = Request::Get { group, key };
        let asked = self.ask_read(group, &request, deadline, DataError::Unavailable(group));
        matches!(asked.await, Ok((Response::Value(_), _)))
    }

    /// A register as this node's replica has it now; `None` also without a replica.
    pub(crate) fn known_register(&self, group: GroupId, key: &str) -> Option<String> {
        let replica = self.replica(group)?;
        replica.keeper.databases()?.register(key)
    }

    fn check_register(&self, group: GroupId, key: &str, value: &str) -> Result<(), DataError> {
        self.check_group(group)?;
        let limit = |what, limit, bytes: usize| match bytes > limit {
            true => Err(DataError::Limit { what, limit }),
            false => Ok(()),
        };
        limit("bytes of a key", KEY_MAX_BYTES, key.len())?;
        let ours = usize::from(key.starts_with(super::dropped::OURS));
        limit("NUL at the beginning of a key", 0, ours)?;
        limit("bytes of a value", VALUE_MAX_BYTES, value.len())
    }

    /// On this node's replica; `None` without one.
    pub(super) async fn register_here(
        &self,
        group: GroupId,
        key: &str,
        deadline: Instant,
    ) -> Option<Result<Option<String>, DataError>> {
        let replica = self.replica(group)?;
        let confirmed = replica.group.confirm_in(QueueKey::GROUP, deadline).await;
        Some(match confirmed {
            Ok(()) => match replica.keeper.databases() {
                Some(databases) => Ok(databases.register(key)),
                None => Err(DataError::Unavailable(group)),
            },
            Err(fault) => Err(DataError::of_read(group, fault)),
        })
    }

    /// Through this node's replica; `None` without one.
    pub(super) async fn set_here(
        &self,
        group: GroupId,
        command: &Command,
        deadline: Instant,
    ) -> Option<Result<(), DataError>> {
        let replica = self.replica(group)?;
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
            Reply::Full => Err(too_many()),
            Reply::TooLong => Err(DataError::Limit {
                what: "bytes of a key or value",
                limit: VALUE_MAX_BYTES,
            }),
            Reply::Outcome(_) | Reply::NotKnown => Err(DataError::Unknown(group)),
        }))
    }
}

pub(super) fn too_many() -> DataError {
    DataError::Limit {
        what: "registers of a group",
        limit: REGISTERS_MAX,
    }
}
