//! Keeps released CLIs working. They ignore unknown fields, but fail on a whole response with an unknown enum value.

use actix_web::HttpRequest;
use actix_web::http::header::USER_AGENT;
use orama_proto::invocation::{InvocationRecord, Trigger};
use orama_proto::topology::Release;

/// Whether the client is a CLI from before `release`.
pub(super) fn is_cli_before(request: &HttpRequest, release: Release) -> bool {
    let agent = request.headers().get(USER_AGENT);
    let version = agent.and_then(|agent| agent.to_str().ok()?.strip_prefix("orama-cli/"));
    version.is_some_and(|version| Release::from_version(version) < release)
}

/// Replaces each trigger that the client cannot parse with the closest one that it can.
pub(super) fn replace_unknown_triggers(request: &HttpRequest, records: &mut [InvocationRecord]) {
    for record in records {
        record.trigger_type = known_trigger(request, record.trigger_type);
    }
}

/// It has no wildcard arm, so that a new trigger needs a decision here.
fn known_trigger(request: &HttpRequest, trigger: Trigger) -> Trigger {
    match trigger {
        Trigger::Object if is_cli_before(request, Release::DURABLE_OBJECTS) => Trigger::Function,
        Trigger::Queue if is_cli_before(request, Release::BINDINGS) => Trigger::Pubsub,
        Trigger::Http
        | Trigger::Websocket
        | Trigger::Pubsub
        | Trigger::Cron
        | Trigger::Function
        | Trigger::Workflow
        | Trigger::Queue
        | Trigger::Object => trigger,
    }
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    #[test]
    fn only_a_cli_that_lacks_a_trigger_gets_another() {
        for (agent, expected) in [
            ("orama-cli/0.2.17", ["function", "pubsub"]),
            ("orama-cli/0.2.18", ["function", "queue"]),
            ("orama-cli/0.3.3", ["object", "queue"]),
            ("curl/8.5.0", ["object", "queue"]),
        ] {
            let request = TestRequest::default()
                .insert_header((USER_AGENT, agent))
                .to_http_request();
            let sent =
                [Trigger::Object, Trigger::Queue].map(|it| known_trigger(&request, it).as_str());
            assert_eq!(sent, expected, "{agent}");
        }
    }
}
