//! `/v1/admin/domains`: custom domains that point at the sites of namespaces.

use orama_proto::Namespace;
use orama_proto::api::sites::{DomainInfo, DomainList};
use orama_proto::domain::Domain;
use orama_proto::limits::JSON_BODY_MAX_BYTES;

use super::admin::message;
use super::{Api, HttpResult};
use crate::gateway::json_body::parse_json;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

impl Api {
    pub(super) async fn list_domains(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        let domains = self
            .platform
            .meta()
            .domains()
            .into_iter()
            .map(|(domain, namespace)| DomainInfo {
                domain,
                namespace: namespace.into(),
            });
        respond::ok(&DomainList {
            count: domains.len(),
            domains: domains.collect(),
        })
    }

    pub(super) async fn add_domain(&self, mut call: Call) -> HttpResult {
        let body = call.read(JSON_BODY_MAX_BYTES, "the request body").await?;
        let request: DomainInfo = parse_json("domain", &body)?;
        let domain = Domain::parse(&request.domain)?;
        let namespace = Namespace::parse(&request.namespace)?;
        self.platform
            .admin()
            .add_domain(&call.request_id, &domain, &namespace)
            .await?;
        message(&format!(
            "{domain} points at the site of namespace {namespace}"
        ))
    }

    pub(super) async fn remove_domain(&self, call: &Call) -> HttpResult {
        let domain = Domain::parse(call.capture(0))?;
        let admin = self.platform.admin();
        admin.remove_domain(&call.request_id, &domain).await?;
        message(&format!("Domain {domain} removed"))
    }
}
