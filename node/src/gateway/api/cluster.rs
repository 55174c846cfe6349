//! `/v1/admin/cluster`: the members of the cluster, and operations on them.

use actix_web::http::StatusCode;
use orama_actors::reports::audit::AuditScope;
use orama_cluster::membership::Departure;
use orama_proto::api::{
    DataGroupsRequest, DrainRequest, LeaveRequest, LeaveResponse, RegisterValue, TransferRequest,
};
use orama_proto::backup::LAST_BACKUP;
use orama_proto::limits::{DATA_GROUPS_MAX, JSON_BODY_MAX_BYTES};
use orama_proto::{ApiError, GroupId, NodeId, Timestamp};

use super::admin::message;
use super::parameters::cluster::{UNDO, WITHOUT};
use super::{Api, HttpResult};
use crate::gateway::json_body::parse_json;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

impl Api {
    pub(super) async fn cluster_status(&self, call: &Call) -> HttpResult {
        let admin = self.platform.admin();
        match call.get(&WITHOUT)? {
            Some(node) => respond::ok(&admin.cluster_status_without(&node).await?),
            None => respond::ok(&admin.cluster_status().await),
        }
    }

    pub(super) async fn drain_node(&self, mut call: Call) -> HttpResult {
        let undo_in_query = UNDO.read_if_given(call.request.query_string())?;
        let body = call.read_uncompressed(JSON_BODY_MAX_BYTES).await?;
        let request = if body.is_empty() {
            DrainRequest::default()
        } else {
            parse_json("drain", &body)?
        };
        let undo = undo_in_query.unwrap_or(request.undo);
        let node = call.capture(0);
        let admin = self.platform.admin();
        admin.drain_member(&call.request_id, node, undo).await?;
        message(&if undo {
            format!("Node \"{node}\" is active again")
        } else {
            format!("Node \"{node}\" is draining")
        })
    }

    pub(super) async fn remove_node(&self, mut call: Call) -> HttpResult {
        let body = call.read_uncompressed(JSON_BODY_MAX_BYTES).await?;
        let request = if body.is_empty() {
            LeaveRequest::default()
        } else {
            parse_json("leave", &body)?
        };
        if request.accept_data_loss {
            AuditScope::describe(|record| record.detail("accept_data_loss", "true"));
        }
        let node = call.capture(0);
        let admin = self.platform.admin();
        let removal = admin.remove_member(&call.request_id, node, request.accept_data_loss);
        let departure = removal.await?;
        let answered_by = self.platform.cluster().node_id();
        let (status, body) = leave_response(node, departure, answered_by);
        respond::json(status, &body)
    }

    pub(super) async fn set_data_groups(&self, mut call: Call) -> HttpResult {
        let DataGroupsRequest { count } = call.json("data groups").await?;
        if !(1..=DATA_GROUPS_MAX).contains(&(count as usize)) {
            return Err(ApiError::validation(format!(
                "count: must be from 1 to {DATA_GROUPS_MAX}"
            )));
        }
        let admin = self.platform.admin();
        let is_replicated = admin.grow_data_groups(&call.request_id, count);
        message(&if is_replicated.await? {
            format!("The cluster has {count} data groups")
        } else {
            format!(
                "The cluster has {count} data groups. The new ones get namespaces once they are replicated"
            )
        })
    }

    pub(super) async fn transfer_group(&self, mut call: Call) -> HttpResult {
        let group = parse_group(call.capture(0))?;
        let request: TransferRequest = call.json("transfer").await?;
        AuditScope::describe(|record| record.detail("to", &request.node));
        if request.node.is_empty() {
            return Err(ApiError::validation("node: must not be empty"));
        }
        self.platform
            .admin()
            .transfer(&call.request_id, group, &request.node)
            .await?;
        message(&format!("Node \"{}\" leads {group}", request.node))
    }

    pub(super) async fn get_register(&self, call: &Call) -> HttpResult {
        let group = parse_group(call.capture(0))?;
        let admin = self.platform.admin();
        respond::ok(&admin.register(group, call.capture(1)).await?)
    }

    pub(super) async fn set_register(&self, mut call: Call) -> HttpResult {
        let group = parse_group(call.capture(0))?;
        let request = validate_register(call.json("register").await?)?;
        let admin = self.platform.admin();
        admin.set_register(group, call.capture(1), request).await?;
        message("Register set")
    }

    pub(super) async fn get_last_backup(&self) -> HttpResult {
        let (group, key) = LAST_BACKUP;
        respond::ok(&self.platform.admin().register(group, key).await?)
    }

    pub(super) async fn set_last_backup(&self, mut call: Call) -> HttpResult {
        let (group, key) = LAST_BACKUP;
        let mut request = validate_register(call.json("register").await?)?;
        // A client's clock that is ahead would silence the alert about old backups.
        let now = Timestamp::now().0;
        let micros = request
            .value
            .as_deref()
            .and_then(|it| it.parse::<u64>().ok());
        if micros.is_some_and(|micros| micros > now) {
            request.value = Some(now.to_string());
        }
        let admin = self.platform.admin();
        admin.set_register(group, key, request).await?;
        message("Register set")
    }
}

/// Parses a group in a path: its number, `meta`, or `data-N`.
pub(super) fn parse_group(text: &str) -> Result<GroupId, ApiError> {
    let data_number = text.strip_prefix("data-");
    let id = match text {
        "meta" => Some(0),
        _ => number(data_number.unwrap_or(text)),
    };
    // Rejects `data-0`, because group 0 is the metadata group.
    id.filter(|id| *id != 0 || data_number.is_none())
        .map(GroupId)
        .ok_or_else(|| {
            ApiError::validation("group: must be a group's number, \"meta\" or \"data-N\"")
        })
}

/// Parses a number without a sign.
fn number(text: &str) -> Option<u32> {
    let is_digits = text.bytes().all(|b| b.is_ascii_digit());
    is_digits.then(|| text.parse().ok()).flatten()
}

/// Checks a new value for a register.
fn validate_register(request: RegisterValue) -> Result<RegisterValue, ApiError> {
    if request.value.is_none() {
        return Err(ApiError::validation("value: is required"));
    }
    if request.if_value.is_some() && request.if_absent {
        return Err(ApiError::validation(
            "if_value: cannot be given together with if_absent",
        ));
    }
    Ok(request)
}

/// Returns 200 if the node has left, or 202 if the wait timed out. The removal then continues in the background.
fn leave_response(
    node: &str,
    departure: Departure,
    answered_by: NodeId,
) -> (StatusCode, LeaveResponse) {
    let (status, text) = if departure.has_left {
        (StatusCode::OK, "has left the cluster")
    } else {
        (StatusCode::ACCEPTED, "is leaving")
    };
    let body = LeaveResponse {
        message: format!("Node \"{node}\" {text}"),
        id: departure.id.to_string(),
        gone: departure.has_left,
        answered_by: answered_by.to_string(),
        lacking: departure.lacking,
        lost: departure.lost,
        shortened_histories: departure.shortened_histories,
    };
    (status, body)
}

#[cfg(test)]
mod tests {
    use orama_proto::ErrorCode;

    use super::*;

    #[test]
    fn groups_are_parsed_by_number_or_name() {
        for (text, id) in [
            ("0", 0),
            ("meta", 0),
            ("3", 3),
            ("data-3", 3),
            ("data-256", 256),
        ] {
            assert_eq!(parse_group(text).unwrap(), GroupId(id), "{text}");
        }
        for text in [
            "",
            "data",
            "data-",
            "data-0",
            "data-x",
            "-1",
            "+1",
            "4294967296",
            "Meta",
        ] {
            let error = parse_group(text).unwrap_err();
            assert_eq!(error.code, ErrorCode::ValidationFailed, "{text}");
            assert!(error.message.starts_with("group: "), "{text}");
        }
    }

    #[test]
    fn a_register_is_set_under_at_most_one_condition() {
        let value = |text: &str| -> RegisterValue { serde_json::from_str(text).unwrap() };
        assert!(validate_register(value(r#"{"value":"a"}"#)).is_ok());
        assert!(validate_register(value(r#"{"value":"a","if_value":"b"}"#)).is_ok());
        assert!(validate_register(value(r#"{"value":"a","if_absent":true}"#)).is_ok());
        let error_message = |text| validate_register(value(text)).unwrap_err().message;
        assert!(error_message("{}").starts_with("value: "));
        assert!(
            error_message(r#"{"value":"a","if_value":"b","if_absent":true}"#)
                .starts_with("if_value: ")
        );
    }

    #[test]
    fn leave_response_includes_the_node_id() {
        let response = |has_left| {
            let departure = Departure {
                id: NodeId(7),
                has_left,
                lacking: Vec::new(),
                lost: Vec::new(),
                shortened_histories: Vec::new(),
            };
            leave_response("n1", departure, NodeId(9))
        };
        let (status, body) = response(false);
        assert_eq!((status.as_u16(), body.gone), (202, false));
        assert_eq!(body.id, "0000000000000007");
        assert_eq!(body.answered_by, "0000000000000009");
        assert_eq!(body.message, "Node \"n1\" is leaving");
        let (status, body) = response(true);
        assert_eq!((status.as_u16(), body.gone), (200, true));
    }
}
