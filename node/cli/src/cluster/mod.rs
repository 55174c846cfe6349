//! `orama cluster …`: status and operations of a cluster.

mod check;
mod leave;
mod view;
mod wait;

use std::collections::BTreeSet;

use orama_proto::api::affected::AffectedList;
use orama_proto::api::{ClusterStatus, DataGroupsRequest, TransferRequest};
use orama_proto::cluster_health::{Verdict, groups_losing_quorum_without, node_name};
use reqwest::Method;

use super::App;
use super::admin::{admin_client, print_confirmation};
use super::args::ClusterCommand;
use super::client::{Client, Response};
use super::error::{CliError, Result};
use super::table::Table;

const STATUS_PATH: [&str; 2] = ["admin", "cluster"];

pub async fn run(app: &mut App, command: ClusterCommand) -> Result<()> {
    if let ClusterCommand::Status {
        wait: Some(limit),
        without: None,
    } = &command
        && app.target()?.require_admin().is_err()
    {
        return wait::until_gateway_ready(app, *limit).await;
    }
    let client = admin_client(app)?.1.for_maintenance();
    match command {
        ClusterCommand::Status {
            without: Some(node),
            ..
        } => {
            let response = client
                .get(&STATUS_PATH, &[("without", node.as_str())])
                .await?;
            let status = response.parse()?;
            check_safe_to_stop(app, &response, &status, &node)
        }
        ClusterCommand::Status { wait, .. } => {
            let (response, status) = match wait {
                Some(limit) => wait::until_healthy(app, &client, limit).await?,
                None => read_status(&client).await?,
            };
            show(app, &response, &status)
        }
        ClusterCommand::Check { through } => check::run(app, &client, &through).await,
        ClusterCommand::Affected => {
            let response = client.get(&["admin", "affected"], &[]).await?;
            app.out.progress("The changelog says what to check in each case. A function stays listed once it is adapted.");
            app.out.response(&response, |out, list: AffectedList| {
                let mut table = Table::new(&["NAMESPACE", "FUNCTION", "CHANGE"]);
                for it in list.affected {
                    table.row([it.namespace, it.function.unwrap_or_default(), it.change]);
                }
                out.table(&table, "Nothing is affected.")
            })
        }
        ClusterCommand::Drain { node, undo } => {
            let path = ["admin", "cluster", "nodes", &node, "drain"];
            let body = serde_json::json!({ "undo": undo });
            let response = client.post(&path, &body).await?;
            print_confirmation(app, &response, format!("Node {node:?}: done."))
        }
        ClusterCommand::Leave {
            node,
            force,
            accept_data_loss,
        } => leave::run(app, &client, &node, force, accept_data_loss).await,
        ClusterCommand::DataGroups { count } => {
            let path = ["admin", "cluster", "data-groups"];
            let body = DataGroupsRequest { count };
            let response = client.json(Method::PUT, &path, &body).await?;
            let text = format!("The cluster has {count} data groups.");
            print_confirmation(app, &response, text)
        }
        ClusterCommand::Transfer { group, node } => {
            let path = ["admin", "cluster", "groups", &group, "transfer"];
            let body = TransferRequest { node: node.clone() };
            let response = client.post(&path, &body).await?;
            let text = format!("Node {node:?} leads group {group}.");
            print_confirmation(app, &response, text)
        }
    }
}

/// Reports whether every group keeps its quorum, and all data a usable copy, without this node.
fn check_safe_to_stop(
    app: &mut App,
    response: &Response,
    status: &ClusterStatus,
    name_or_id: &str,
) -> Result<()> {
    let found = status
        .nodes
        .iter()
        .find(|n| n.name == name_or_id || n.id == name_or_id);
    let node = found.ok_or_else(|| CliError::Failed(format!("there is no node {name_or_id:?}")))?;
    let groups_without_quorum = groups_losing_quorum_without(status, node);
    let name = &node.name;
    if !groups_without_quorum.is_empty() {
        return Err(CliError::Unhealthy(format!(
            "{name} may not be stopped now: {} would have no write quorum until it is back{}",
            groups_without_quorum.join(", "),
            unusable_replicas(status, &groups_without_quorum, &node.id)
        )));
    }
    if !node.only_copy_of.is_empty() {
        return Err(CliError::Unhealthy(format!(
            "{name} may not be stopped now: no other reachable member has {}",
            node.only_copy_of.join(", ")
        )));
    }
    let text = format!("{name} may be stopped: every group keeps its quorum without it.");
    print_confirmation(app, response, text)
}

/// Explains which replicas of these groups cannot stand in for the node `id`.
fn unusable_replicas(status: &ClusterStatus, groups: &[&str], id: &str) -> String {
    let groups = status
        .groups
        .iter()
        .filter(|group| groups.contains(&group.name.as_str()));
    let replicas = groups
        .flat_map(|group| &group.unusable)
        .filter(|replica| replica.node != id);
    let defects = BTreeSet::from_iter(
        replicas.map(|replica| (node_name(status, &replica.node), replica.defect)),
    );
    let causes = defects
        .iter()
        .map(|(node, defect)| format!("; a replica on {node} {}", defect.describe()));
    causes.collect()
}

/// Reads the cluster's status.
async fn read_status(client: &Client) -> Result<(Response, ClusterStatus)> {
    let response = client.get(&STATUS_PATH, &[]).await?;
    let status = response.parse()?;
    Ok((response, status))
}

/// Prints the cluster status. The health verdict comes first, so that it is seen at once during an incident.
fn show(app: &mut App, response: &Response, status: &ClusterStatus) -> Result<()> {
    let verdict = Verdict::new(status);
    app.out.json_or(&response.body, |out| {
        for line in verdict.lines() {
            out.line(line)?;
        }
        out.line("")?;
        out.table(&view::nodes(status), "No nodes.")?;
        out.line("")?;
        if let Some(locations) = view::locations(status) {
            out.table(&locations, "No nodes.")?;
            out.line("")?;
        }
        out.table(&view::groups(status), "No groups.")?;
        out.line("")?;
        out.line(view::footer(status))
    })?;
    match verdict.into_problem() {
        None => Ok(()),
        Some(first) => Err(CliError::Unhealthy(first)),
    }
}
