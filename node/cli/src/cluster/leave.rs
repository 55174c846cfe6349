//! `orama cluster leave`: prompts for confirmation, starts the removal, and waits until the node has left.

use std::time::{Duration, Instant};

use orama_proto::api::{ClusterNode, ClusterStatus, LeaveRequest, LeaveResponse};
use orama_proto::cluster_health::leave_progress;

use crate::App;
use crate::client::{Client, Response};
use crate::error::{CliError, Result};
use crate::prompt;

/// The timeout of the leave request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);
/// The shortest prefix of an id that names a node, the same as on the server.
const ID_MIN_CHARS: usize = 4;

/// The timings of the command, which tests shorten.
struct Timings {
    /// The pause between two checks.
    poll_interval: Duration,
    /// How long to wait without any response before giving up.
    unresponsive_timeout: Duration,
    /// How long the command waits in total. The removal continues after a timeout.
    total_timeout: Duration,
}

const TIMINGS: Timings = Timings {
    poll_interval: Duration::from_secs(2),
    unresponsive_timeout: Duration::from_secs(30),
    total_timeout: Duration::from_secs(1800),
};

pub(super) async fn run(
    app: &mut App,
    client: &Client,
    node: &str,
    force: bool,
    accept_data_loss: bool,
) -> Result<()> {
    app.out.progress(format_args!(
        "The invocation logs and the point-in-time history of {node:?} are not handed over. Other replicas keep their \
         own history."
    ));
    let question = format!(
        "Permanently remove node {node:?} from the cluster? Its groups move to other nodes, and its data directory \
         cannot be reused."
    );
    prompt::confirm(app, force, &question).await?;
    leave(app, client, node, accept_data_loss, &TIMINGS).await
}

async fn leave(
    app: &mut App,
    client: &Client,
    node: &str,
    accept_data_loss: bool,
    timings: &Timings,
) -> Result<()> {
    let path = ["admin", "cluster", "nodes", node, "leave"];
    let body = LeaveRequest { accept_data_loss };
    let leave = client.post_within(&path, &body, RESPONSE_TIMEOUT);
    tokio::pin!(leave);
    let mut watch = Watch::new(node, timings);
    let response = loop {
        tokio::select! {
            response = &mut leave => break response,
            () = tokio::time::sleep(timings.poll_interval) => {
                watch.check(app, client).await;
            }
        }
    };
    let response = match response {
        Ok(response) => response,
        // The node that served the request was itself leaving, and has now stopped.
        Err(CliError::Unreachable { .. }) if watch.is_gateway && watch.leaving => {
            return report_stopped(app, &watch, None);
        }
        Err(error) => return Err(error),
    };
    let parsed: LeaveResponse = response.parse()?;
    for data in &parsed.lacking {
        app.out.progress(format_args!(
            "Warning: {node} lacks {data}, and cannot hand it over."
        ));
    }
    for data in &parsed.lost {
        app.out.progress(format_args!(
            "Warning: no other reachable member has {data}."
        ));
    }
    if !parsed.shortened_histories.is_empty() {
        app.out.progress(format_args!(
            "Warning: without {node}, the point-in-time history of {} may become shorter.",
            parsed.shortened_histories.join(", ")
        ));
    }
    watch.is_gateway = parsed.id == parsed.answered_by;
    watch.id = Some(parsed.id);
    // 202 means that the removal is still in progress, so poll until it finishes.
    if response.accepted() {
        let began = Instant::now();
        loop {
            match watch.check(app, client).await {
                Observation::StillMember => {}
                Observation::Removed => break,
                Observation::Unresponsive if watch.is_gateway => {
                    return report_stopped(app, &watch, Some(&response));
                }
                Observation::Unresponsive => {
                    return Err(CliError::Failed(format!(
                        "the gateway stopped responding; node {node:?} is still leaving. Check on another node with \
                         `orama --api-url URL cluster status`"
                    )));
                }
            }
            if began.elapsed() > timings.total_timeout {
                return Err(CliError::Failed(format!(
                    "node {node:?} is still leaving; `orama cluster status` shows the progress"
                )));
            }
            tokio::time::sleep(timings.poll_interval).await;
        }
    }
    let text = format!("Node {node:?} has left the cluster.");
    app.out.body_or_line(&response, text)
}

/// Reports that the leaving node, which also served the request, stopped responding. This is how a successful removal
/// ends, unless the node was still handing over its data.
fn report_stopped(app: &mut App, watch: &Watch<'_>, response: Option<&Response>) -> Result<()> {
    let node = watch.name_or_id;
    if watch.is_waiting {
        return Err(CliError::Failed(format!(
            "node {node:?} stopped responding while it was handing over its data. Keep its data directory, and check \
             with `orama --api-url URL cluster status` on another node whether it has left"
        )));
    }
    app.out.progress(format_args!(
        "Node {node:?} served this request and has stopped responding. To confirm that it has left, run \
         `orama --api-url URL cluster status` against another node."
    ));
    let text = format!("Node {node:?} has stopped, as expected after leaving.");
    match response {
        Some(response) => app.out.body_or_line(response, text),
        None if app.out.json() => Ok(()),
        None => app.out.line(text),
    }
}

/// Tracks the removal, and prints its progress whenever that changes.
struct Watch<'a> {
    /// The node's name or id on the command line.
    name_or_id: &'a str,
    /// The node's whole id once it is known, because a name may later belong to another node.
    id: Option<String>,
    /// Whether the responding node is known to be the leaving node.
    is_gateway: bool,
    /// Whether the cluster's status has shown the node as leaving.
    leaving: bool,
    /// Whether the last status showed that its data was not handed over yet.
    is_waiting: bool,
    timings: &'a Timings,
    last_line: String,
    /// When the gateway stopped responding.
    unresponsive_since: Option<Instant>,
}

/// The result of a check.
#[derive(Debug, PartialEq, Eq)]
enum Observation {
    StillMember,
    Removed,
    /// There has been no response for too long.
    Unresponsive,
}

impl<'a> Watch<'a> {
    fn new(name_or_id: &'a str, timings: &'a Timings) -> Self {
        Self {
            name_or_id,
            id: None,
            is_gateway: false,
            leaving: false,
            is_waiting: false,
            timings,
            last_line: String::new(),
            unresponsive_since: None,
        }
    }

    /// Checks whether the node is still a member.
    async fn check(&mut self, app: &mut App, client: &Client) -> Observation {
        let line = match super::read_status(client).await {
            Ok((_, status)) => {
                self.unresponsive_since = None;
                let Some(node) = self.find(&status) else {
                    return Observation::Removed;
                };
                self.id = Some(node.id.clone());
                self.is_gateway = node.name == status.answered_by;
                self.leaving = node.state == "leaving";
                self.is_waiting = !node.waiting_for.is_empty();
                leave_progress(&status, node)
            }
            // The gateway may be the leaving node itself, or briefly unreachable.
            Err(error) => {
                let since = *self.unresponsive_since.get_or_insert_with(Instant::now);
                if since.elapsed() > self.timings.unresponsive_timeout {
                    return Observation::Unresponsive;
                }
                format!("cannot check the progress: {error}")
            }
        };
        if line != self.last_line {
            app.out.progress(&line);
            self.last_line = line;
        }
        Observation::StillMember
    }

    fn find<'s>(&self, status: &'s ClusterStatus) -> Option<&'s ClusterNode> {
        match &self.id {
            Some(id) => status.nodes.iter().find(|n| n.id == *id),
            None => find(status, self.name_or_id),
        }
    }
}

/// Finds a node like the server does: by its name, its id, or a unique prefix of its id that is long enough.
fn find<'a>(status: &'a ClusterStatus, name_or_id: &str) -> Option<&'a ClusterNode> {
    let nodes = || status.nodes.iter();
    if let Some(node) = nodes().find(|n| n.name == name_or_id || n.id == name_or_id) {
        return Some(node);
    }
    let mut matches =
        nodes().filter(|n| name_or_id.len() >= ID_MIN_CHARS && n.id.starts_with(name_or_id));
    matches.next().filter(|_| matches.next().is_none())
}

#[cfg(test)]
#[path = "leave_tests.rs"]
mod tests;
