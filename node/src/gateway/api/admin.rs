//! `/v1/admin`: namespaces, tokens, master keys, actors.

use orama_proto::api::node::ConsoleLink;
use orama_proto::api::{
    ActorList, CreateNamespaceRequest, CreateNamespaceResponse, CreateTokenRequest, Message,
    NamespaceList, Revocation,
};
use orama_proto::{ApiError, Namespace};

use super::parameters::backup::DIVERGED;
use super::{Api, HttpResult};
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

impl Api {
    pub(super) async fn list_namespaces(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        let namespaces = self.platform.meta().namespaces();
        let topology = self.platform.meta().topology();
        let (diverged, unreachable) = if call.get(&DIVERGED)? {
            let members = self.platform.admin().divergence().await;
            (members.diverged, members.unreachable)
        } else {
            Default::default()
        };
        respond::ok(&NamespaceList {
            diverged,
            unreachable,
            cluster_id: topology.cluster.as_ref().map(ToString::to_string),
            count: namespaces.len(),
            namespaces,
        })
    }

    pub(super) fn console_link(&self) -> HttpResult {
        let url = self.sign_in.new_link()?;
        respond::ok(&ConsoleLink { url })
    }

    pub(super) async fn usage(&self, call: &Call) -> HttpResult {
        respond::ok(&self.platform.admin().usage(&call.request_id).await?)
    }

    pub(super) async fn create_namespace(&self, mut call: Call) -> HttpResult {
        let request: CreateNamespaceRequest = call.json("namespace").await?;
        self.reauthenticate(&call).await?;
        let namespace = Namespace::parse(&request.name)?;
        let admin = self.platform.admin();
        let actor = self.actor(&call);
        let key = admin
            .create_namespace_by(&call.request_id, &namespace, &actor)
            .await?;
        respond::created(&CreateNamespaceResponse {
            namespace: namespace.into(),
            api_key: key.as_str().to_owned(),
        })
    }

    pub(super) async fn delete_namespace(&self, call: &Call) -> HttpResult {
        let namespace = Namespace::parse(call.capture(0))?;
        let admin = self.platform.admin();
        admin.delete_namespace(&call.request_id, &namespace).await?;
        self.revoked("Namespace deleted").await
    }

    /// The response to a change that revokes access. It lists the nodes that have not confirmed the change.
    pub(super) async fn revoked(&self, text: &str) -> HttpResult {
        respond::ok(&self.revocation(text).await)
    }

    /// The body of [`Self::revoked`].
    pub(super) async fn revocation(&self, text: &str) -> Revocation {
        let unconfirmed_nodes = self.platform.meta().unconfirmed_nodes().await;
        let message = if unconfirmed_nodes.is_empty() {
            text.to_owned()
        } else {
            format!(
                "{text}. Not confirmed by {}: a node that is cut off may grant access until it reconnects",
                unconfirmed_nodes.join(", ")
            )
        };
        Revocation {
            message,
            unconfirmed_nodes,
        }
    }

    pub(super) async fn create_token(&self, mut call: Call) -> HttpResult {
        let namespace = self.existing_namespace(&call).await?;
        let request: CreateTokenRequest = call.json("token").await?;
        super::audited::name_resource(&request.subject);
        self.reauthenticate(&call).await?;
        let token = self
            .platform
            .auth()
            .issue_token(&namespace, None, request)?;
        respond::created(&token)
    }

    pub(super) async fn master_key_status(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        let admin = self.platform.admin();
        let mut status = admin.master_key_status();
        status
            .nodes_without_key
            .extend(admin.nodes_without_master_key().await);
        respond::ok(&status)
    }

    pub(super) async fn rotate_master_key(&self, call: &Call) -> HttpResult {
        let admin = self.platform.admin();
        respond::ok(&admin.rotate_master_key(&call.request_id).await?)
    }

    pub(super) async fn rotate_data_key(&self, call: &Call) -> HttpResult {
        let namespace = self.existing_namespace(call).await?;
        let admin = self.platform.admin();
        respond::ok(&admin.rotate_data_key(&call.request_id, &namespace).await?)
    }

    pub(super) async fn actors(&self) -> HttpResult {
        let actors = self.platform.actors();
        respond::ok(&ActorList {
            count: actors.len(),
            actors,
        })
    }

    /// The namespace in the path. Before returning 404, this checks that no other node has just created it.
    pub(super) async fn existing_namespace(&self, call: &Call) -> Result<Namespace, ApiError> {
        let namespace = Namespace::parse(call.capture(0))?;
        let exists = || self.platform.meta().namespace(&namespace).is_some();
        if !exists() {
            self.platform.meta().catch_up().await?;
        }
        if exists() {
            Ok(self.platform.meta().bind(namespace))
        } else {
            Err(ApiError::not_found(format!(
                "Namespace not found: \"{namespace}\""
            )))
        }
    }
}

pub(super) fn message(text: &str) -> HttpResult {
    respond::ok(&Message {
        message: text.to_owned(),
    })
}
