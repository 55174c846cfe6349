//! Requests between nodes about invocation records, which each node stores in its local journal. Each message is a
//! record of [`JOURNAL_VERSION`] (see [`crate::record`]).

use std::ops::RangeInclusive;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::invocation::InvocationStatus;
use crate::{FunctionName, Namespace, RequestId, SecretName, Timestamp};

/// The version of everything in this module on the wire.
pub const JOURNAL_VERSION: u8 = 2;

/// Selects records of a namespace. A filter that is `None` or empty matches every record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalQuery {
    pub namespace: Namespace,
    pub function: Option<FunctionName>,
    /// The maximum number of records. The newest are returned.
    pub limit: usize,
    /// Only records with a greater id (`InvocationRecord::id`). Ids sort by time.
    pub after: Option<String>,
    /// Only records with a smaller id.
    pub before: Option<String>,
    /// Only this request, or this event.
    pub request_id: Option<RequestId>,
    /// Only requests and events that began with the same request (see [`RequestId::trace`]).
    pub trace: Option<u64>,
    pub statuses: Vec<InvocationStatus>,
    pub version: Option<u64>,
    /// Only records with this text in a log line or in the error.
    pub text: Option<String>,
    /// Sent beside the query, in [`JournalRequest::SearchOrigin`].
    #[serde(skip)]
    pub http: HttpFilter,
    /// Only records whose `InvocationRecord::total_time` is at least this. Sent beside the query, in
    /// [`JournalRequest::SearchOrigin`].
    #[serde(skip)]
    pub slower_than: Option<Duration>,
    /// Sent beside the query, in [`JournalRequest::SearchOrigin`].
    #[serde(skip)]
    pub origin: OriginFilter,
}

/// Selects records by the name of their node, and by their end user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OriginFilter {
    pub node: Option<String>,
    pub user: Option<String>,
}

impl OriginFilter {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Selects records by their HTTP request and response.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpFilter {
    pub method: Option<String>,
    pub path_prefix: Option<String>,
    /// Alternatives to [`JournalQuery::statuses`]: a record must match an entry of either list.
    pub statuses: Vec<RangeInclusive<u16>>,
}

impl HttpFilter {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl JournalQuery {
    /// Selects all records of a namespace.
    pub fn new(namespace: Namespace) -> Self {
        Self {
            namespace,
            function: None,
            limit: usize::MAX,
            after: None,
            before: None,
            request_id: None,
            trace: None,
            statuses: Vec::new(),
            version: None,
            text: None,
            http: HttpFilter::default(),
            slower_than: None,
            origin: OriginFilter::default(),
        }
    }

    /// Selects the newest records of a function.
    pub fn for_function(namespace: Namespace, function: FunctionName, limit: usize) -> Self {
        Self {
            function: Some(function),
            limit,
            ..Self::new(namespace)
        }
    }
}

/// A journal request from one node to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JournalRequest {
    /// Like `SearchOrigin`, without its filters. Only 0.3.23 sends it.
    Search(JournalQuery),
    /// Returns the number of records that were deleted.
    Delete(JournalRange),
    /// Never sent. It keeps the numbers of the later variants.
    Retired,
    /// Returns the name of each namespace with the bytes of its records.
    Sizes,
    /// Stores the records of a worker node, which has no journal. Each is encoded as in a [`JournalPage`]. Returns
    /// their number once they are on disk.
    Keep(Vec<ByteBuf>),
    /// Returns when each resource of a namespace was last used, as a list of [`UsedResource`] and times.
    Uses(Namespace),
    /// Reports the resources that functions on a worker node last used. The response is empty.
    NoteUses(Vec<(Namespace, UsedResource, Timestamp)>),
    /// Like `Search`, with the query's HTTP filter. Only 0.3.23 sends it.
    SearchHttp(JournalQuery, HttpFilter),
    /// Returns the names of a namespace's functions, each with its [`FunctionCalls`].
    CallsWithErrors(Namespace),
    /// Returns a list of [`KeyUse`] for one namespace, or for all. `Uses` omits API keys.
    KeyUses(Option<Namespace>),
    /// Like `SearchHttp`, with the query's `slower_than`. Only 0.3.23 sends it.
    SearchSlow(JournalQuery, HttpFilter, Duration),
    /// Returns a [`JournalPage`]. The query's `http`, `slower_than` and `origin` follow it.
    SearchOrigin(JournalQuery, HttpFilter, Option<Duration>, OriginFilter),
}

impl JournalRequest {
    pub fn search(query: JournalQuery) -> Self {
        let http = query.http.clone();
        let origin = query.origin.clone();
        let slower_than = query.slower_than;
        Self::SearchOrigin(query, http, slower_than, origin)
    }
}

/// A resource of a namespace whose last use is tracked.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum UsedResource {
    /// A function that was called.
    Function(FunctionName),
    /// A secret that a function read.
    Secret(SecretName),
    /// A file that was read, by its content id.
    File(String),
    /// An API key that authenticated a request, by its id.
    ApiKey(String),
}

/// When an API key was last used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyUse {
    pub namespace: Namespace,
    pub key_id: String,
    pub at: Timestamp,
}

/// A function's invocation statistics for the last 24 hours. Each attempt is counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FunctionCalls {
    /// The number of attempts.
    pub count: u64,
    /// The number of attempts that failed or timed out.
    pub failed: u64,
    /// The total duration of all attempts in milliseconds.
    pub total_ms: u64,
    /// The duration of the slowest attempt in milliseconds.
    pub slowest_ms: u64,
    /// The number of attempts that failed, timed out or returned a 5xx status.
    #[serde(default)]
    pub errors: u64,
}

impl FunctionCalls {
    /// Adds the statistics of another node or period.
    pub fn add(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.failed = self.failed.saturating_add(other.failed);
        self.errors = self.errors.saturating_add(other.errors);
        self.total_ms = self.total_ms.saturating_add(other.total_ms);
        self.slowest_ms = self.slowest_ms.max(other.slowest_ms);
    }
}

/// Selects the records of a time range.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalRange {
    pub namespace: Namespace,
    /// Only records of this function.
    pub function: Option<FunctionName>,
    /// Only records with this id or a greater id.
    pub from: Option<String>,
    /// Only records with a smaller id.
    pub before: Option<String>,
}

impl JournalRange {
    pub fn all_of(namespace: &Namespace) -> Self {
        Self {
            namespace: namespace.clone(),
            function: None,
            from: None,
            before: None,
        }
    }
}

/// The records of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalPage {
    /// The records, newest first. Each is encoded as it is stored (`InvocationRecord::encode`), so that the
    /// receiver can skip individual records whose version it cannot read.
    pub records: Vec<ByteBuf>,
    /// The cursor of the next page: all records from this id on were searched. `None` if there are no older records.
    pub next: Option<String>,
    /// The time of the oldest record that the node has of the namespace or of the function.
    pub since: Option<Timestamp>,
}
