//! `/v1/admin/operators`: creates, lists and revokes named operators.

use orama_proto::api::WhoAmI;
use orama_proto::api::operators::{
    CreateOperatorRequest, CreateOperatorResponse, OperatorInfo, OperatorList,
};
use orama_proto::{ApiError, Timestamp};

use super::keys::may_have_created;
use super::parameters::credentials::{OPERATOR_CREATOR, OPERATORS_SINCE};
use super::{Api, HttpResult};
use crate::gateway::credential::unauthorized;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

impl Api {
    pub(super) async fn create_operator(&self, mut call: Call) -> HttpResult {
        let request: CreateOperatorRequest = call.json("operator").await?;
        self.reauthenticate(&call).await?;
        let auth = self.platform.auth();
        let creation = auth.create_operator(&call.request_id, request, self.actor(&call));
        let (record, token) = creation.await?;
        respond::created(&CreateOperatorResponse {
            operator: OperatorInfo::from(&record),
            token: token.as_str().to_owned(),
        })
    }

    pub(super) async fn list_operators(&self, call: &Call) -> HttpResult {
        let created_by = call.get(&OPERATOR_CREATOR)?;
        let since = call.get(&OPERATORS_SINCE)?;
        self.await_consistency(call).await?;
        let records = self.platform.meta().operators();
        let created_by = created_by.as_deref();
        let operators: Vec<OperatorInfo> = records
            .iter()
            .filter(|record| {
                created_by
                    .is_none_or(|actor| may_have_created(actor, Some(record.created_by.as_str())))
            })
            .filter(|record| since.is_none_or(|since| record.created_at >= since))
            .map(|record| OperatorInfo::from(record.as_ref()))
            .collect();
        respond::ok(&OperatorList {
            count: operators.len(),
            operators,
        })
    }

    pub(super) async fn revoke_operator(&self, call: &Call) -> HttpResult {
        let auth = self.platform.auth();
        auth.revoke_operator(&call.request_id, call.capture(0))
            .await?;
        self.revoked("Operator revoked").await
    }

    /// The response of `whoami` for a named operator. Its method is `admin`, so that clients store the token
    /// in place of the admin token.
    pub(super) fn describe_operator(&self, name: &str) -> Result<WhoAmI, ApiError> {
        let record = self
            .platform
            .meta()
            .operator(name)
            .ok_or_else(|| unauthorized("the operator was revoked"))?;
        Ok(WhoAmI {
            authenticated: true,
            method: "admin".to_owned(),
            operator: Some(record.name.clone()),
            operator_scopes: record.scopes.clone(),
            expires_at: record.expires_at.map(Timestamp::secs),
            ..WhoAmI::default()
        })
    }
}
