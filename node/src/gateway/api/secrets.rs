//! Secrets of a namespace. Their values are never returned.

use orama_proto::api::{SecretList, SecretResponse, SetSecretRequest};
use orama_proto::journal::UsedResource;
use orama_proto::{ApiError, SecretName};
use zeroize::Zeroizing;

use super::parameters::USED;
use super::parameters::functions::REVISIONS;
use super::{Api, HttpResult};
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

impl Api {
    pub(super) async fn list_secrets(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        let namespace = call.namespace()?;
        let names = self.platform.meta().secrets(&namespace);
        let (uses, silent) = if call.get(&USED)? {
            self.platform.logs().uses(&namespace).await?
        } else {
            Default::default()
        };
        let last_used = names.iter().filter_map(|name| {
            let at = uses.get(&UsedResource::Secret(name.clone()))?;
            Some((name.to_string(), *at))
        });
        let revisions = names.iter().filter_map(|name| {
            let sealed = self.platform.meta().secret(&namespace, name)?;
            Some((name.to_string(), format!("{:016x}", sealed.version)))
        });
        let has_revisions = self.dev_namespace.is_some() && call.get(&REVISIONS)?;
        respond::ok(&SecretList {
            revisions: has_revisions.then(|| revisions.collect()),
            count: names.len(),
            last_used: last_used.collect(),
            secrets: names.into_iter().map(String::from).collect(),
            silent,
        })
    }

    pub(super) async fn set_secret(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let request: SetSecretRequest = call.json("secret").await?;
        let value = Zeroizing::new(request.value.into_bytes());
        if request.name.is_empty() {
            return Err(ApiError::validation("secret name required"));
        }
        let name = SecretName::parse(&request.name)?;
        self.platform
            .secrets()
            .set_secret(&call.request_id, &namespace, &name, value)
            .await?;
        respond::ok(&SecretResponse {
            message: "Secret set".into(),
            name: name.into(),
            namespace: namespace.into(),
        })
    }

    pub(super) async fn delete_secret(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let name = SecretName::parse(call.capture(0))?;
        self.platform
            .secrets()
            .delete_secret(&call.request_id, &namespace, &name)
            .await?;
        respond::ok(&SecretResponse {
            message: "Secret deleted".into(),
            name: name.into(),
            namespace: namespace.into(),
        })
    }
}
