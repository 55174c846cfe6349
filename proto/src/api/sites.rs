//! Request and response bodies for static assets and custom domains.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A stored archive of static assets: the response to `POST /v1/pages`, and the `pages` field of a publication.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PagesStored {
    /// The content id of the archive.
    pub cid: String,
    /// Proof that the namespace uploaded the archive. Not needed if one of its functions already uses the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<String>,
}

/// The response to `GET /v1/functions/{function}/pages/pieces`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PagesPieces {
    /// The content id of the archive.
    pub cid: String,
    /// The pieces, in order.
    pub pieces: Vec<PagesPiece>,
}

/// One file of an archive, or a few small ones.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PagesPiece {
    /// The content id of the piece.
    pub cid: String,
    /// Its position in the archive, in bytes.
    pub offset: usize,
}

/// A custom domain that points at a namespace's site.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DomainInfo {
    /// The host name, such as `shop.example`.
    pub domain: String,
    /// The namespace.
    pub namespace: String,
}

/// The response to `GET /v1/admin/domains`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DomainList {
    /// The custom domains, sorted by name.
    pub domains: Vec<DomainInfo>,
    /// The number of domains.
    pub count: usize,
}
