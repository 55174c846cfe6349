//! What sites need besides invocations: their static pages, and the domains that lead to them.

use std::sync::Arc;

use orama_cluster::ProposeError;
use orama_proto::command::{MetaCommand, MetaRefusal};
use orama_proto::domain::Domain;
use orama_proto::function::FunctionVersion;
use orama_proto::limits::DOMAINS_PER_NAMESPACE;
use orama_proto::pages::PagesArchive;
use orama_proto::sealed::SealedValue;
use orama_proto::topology::Release;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId};

use super::Platform;
use crate::errors;
use crate::pages::Pages;

impl Platform {
    /// Whether a function may read the HTTP request that starts it. Most do not, and need none to be made.
    pub fn reads_request(&self, function: &FunctionVersion) -> bool {
        let module = self.inner.runtime.loaded(&function.wasm_cid);
        module.is_none_or(|module| module.reads_request)
    }

    /// The files of a version's archive.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn pages(&self, archive: PagesArchive) -> Result<Arc<Pages>, ApiError> {
        self.inner.pages.get(archive).await
    }

    /// Leads a domain to the site of a namespace.
    ///
    /// # Errors
    /// An error for the client; `CONFLICT` when another namespace has the domain.
    pub async fn add_domain(
        &self,
        request_id: &RequestId,
        domain: &Domain,
        namespace: &Namespace,
    ) -> Result<(), ApiError> {
        let inner = &self.inner;
        inner.confirm().await?;
        // Older members would store the setting, and not know the domain.
        if !inner.meta.topology().all_know(Release::PAGES) {
            return Err(errors::propose(ProposeError::TooEarly(Release::PAGES)));
        }
        match inner.meta.domain(domain.as_str()) {
            None => {}
            Some(owner) if owner == *namespace => return Ok(()),
            Some(owner) => {
                let text = format!("domain {domain} leads to namespace {owner}: remove it first");
                return Err(ApiError::new(ErrorCode::Conflict, text));
            }
        }
        let all = inner.meta.domains();
        if all.iter().filter(|(_, of)| of == namespace).count() >= DOMAINS_PER_NAMESPACE {
            let refusal = MetaRefusal::LimitReached {
                what: "domains of a namespace".into(),
                limit: DOMAINS_PER_NAMESPACE as u64,
            };
            return Err(errors::propose(refusal.into()));
        }
        let command = MetaCommand::PutSetting {
            namespace: namespace.clone(),
            name: domain.setting().clone(),
            value: SealedValue::flag(),
        };
        inner.change(request_id, command).await
    }

    /// # Errors
    /// An error for the client.
    pub async fn remove_domain(
        &self,
        request_id: &RequestId,
        domain: &Domain,
    ) -> Result<(), ApiError> {
        let inner = &self.inner;
        inner.confirm().await?;
        let namespace = inner.meta.domain(domain.as_str());
        let command = MetaCommand::DeleteSetting {
            namespace: namespace.ok_or_else(|| errors::not_found("domain", domain.as_str()))?,
            name: domain.setting().clone(),
        };
        inner.change(request_id, command).await
    }
}
