//! Canary releases: chooses the version for a request, and handles the routes that manage a canary.

use std::sync::Arc;

use orama_actors::Platform;
use orama_actors::admission::rate_limit::client_hash;
use orama_actors::reports::stats::CanaryId;
use orama_proto::api::canary::{CanaryRequest, CanaryStatus};
use orama_proto::function::{Canary, CanaryState, FunctionInfo, FunctionVersion};
use orama_proto::{ApiError, FunctionName, Timestamp};

use super::outcome::{CountedClient, Tracker};
use super::{Api, HttpResult};
use crate::gateway::headers::ORAMA_CANARY;
use crate::gateway::path::FunctionRef;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

/// The state of a canary that serves `percent` of the clients.
pub(super) fn running(percent: u8) -> Result<Canary, ApiError> {
    if percent > 100 {
        return Err(ApiError::validation("a canary's percentage is at most 100"));
    }
    Ok(Canary {
        state: CanaryState::Running,
        percent,
        ended_at: None,
    })
}

/// Whether a request goes to the canary, and its client. Testers are not counted, and so have none.
pub(super) fn choose(
    platform: &Platform,
    call: &Call,
    canary: &FunctionVersion,
) -> (bool, Option<CountedClient>) {
    let header = call.request.headers().get(ORAMA_CANARY);
    if let Some(choice) = header.filter(|value| *value == "0" || *value == "1") {
        return (choice == "1", None);
    }
    let hash = client_hash(canary, &call.principal, call.client.ip);
    let percent = canary.canary().map_or(0, |it| it.percent);
    let client = CountedClient {
        platform: platform.clone(),
        canary: id(canary),
        is_on_canary: hash % 100 < u64::from(percent),
        hash,
    };
    (client.is_on_canary, Some(client))
}

/// The chosen version, if it is a canary that has not ended since it was chosen.
pub(super) fn still_running(
    platform: &Platform,
    chosen: &FunctionVersion,
) -> Option<Arc<FunctionVersion>> {
    let current = || platform.meta().canary(&chosen.namespace, &chosen.name);
    let current = chosen.is_canary().then(current)?;
    current.filter(|it| it.version == chosen.version)
}

fn id(canary: &FunctionVersion) -> CanaryId {
    CanaryId {
        namespace: canary.namespace.clone(),
        function: canary.name.clone(),
        started_at: canary.created_at,
    }
}

fn no_canary(name: &FunctionName) -> ApiError {
    ApiError::not_found(format!("function {name} has no running canary"))
}

impl Api {
    /// Serves a request with one of the two versions, and counts it when it ends.
    pub(super) async fn serve_split(
        &self,
        call: &mut Call,
        function: FunctionRef,
        stable: Option<Arc<FunctionVersion>>,
        canary: Arc<FunctionVersion>,
    ) -> HttpResult {
        let (is_canary, client) = choose(&self.platform, call, &canary);
        let mut tracker = client.map(Tracker::new);
        let namespace = canary.namespace.clone();
        let chosen = if is_canary { Some(canary) } else { stable };
        let result = self
            .serve(call, namespace, function, chosen, &mut tracker)
            .await;
        // A streaming response has taken the tracker along.
        if let Some(mut tracker) = tracker {
            tracker.responded(result.as_ref().map(|response| response.status().as_u16()));
        }
        result
    }

    /// The running canary, or with `name@version` a canary that may have ended.
    async fn named_canary(&self, call: &Call) -> Result<(Canary, Arc<FunctionVersion>), ApiError> {
        let named = self.named_version(call).await?;
        let found = match FunctionRef::parse(call.capture(0))?.version {
            Some(_) => Some(Arc::clone(&named)),
            None => self.platform.meta().canary(&named.namespace, &named.name),
        };
        let found = found.and_then(|version| Some((version.canary()?, version)));
        found.ok_or_else(|| no_canary(&named.name))
    }

    pub(super) async fn canary_status(&self, call: &Call) -> HttpResult {
        let (canary, version) = self.named_canary(call).await?;
        let namespace = &version.namespace;
        let name = &version.name;
        let stable = self
            .platform
            .meta()
            .function(namespace, name, None)
            .filter(|_| version.is_canary());
        let stable_version = stable.ok_or_else(|| no_canary(name))?.version;
        let statistics = self.platform.statistics();
        let traffic = statistics.canary_traffic(&id(&version)).await;
        respond::ok(&CanaryStatus {
            percent: canary.percent,
            started_at: version.created_at,
            stable_version,
            canary_version: version.version,
            stable: traffic.stable,
            canary: traffic.canary,
            silent: traffic.silent,
        })
    }

    pub(super) async fn update_canary(&self, mut call: Call, state: CanaryState) -> HttpResult {
        let (mut canary, version) = self.named_canary(&call).await?;
        if state == CanaryState::Running {
            let request: CanaryRequest = call.json("canary").await?;
            canary = running(request.percent)?;
        } else {
            canary.state = state;
            canary.ended_at = Some(Timestamp::now());
        }
        let deployer = self.platform.deployer();
        let meta = self.platform.meta();
        deployer
            .update_canary(&call.request_id, &version, canary)
            .await?;
        let updated = meta.function(&version.namespace, &version.name, Some(version.version));
        respond::ok(&FunctionInfo::from(&*updated.unwrap_or(version)))
    }
}
