//! Removes members as an operator does, and asks whether they may be stopped.

use std::time::Duration;

use orama_proto::api::{ClusterNode, LeaveResponse};
use reqwest::Method;
use serde_json::Value;
use tokio::task::JoinHandle;

use super::Cluster;
use crate::cli::CliOutput;
use crate::client::{Reply, try_send};
use crate::{Orama, eventually};

impl Cluster {
    /// The CLI of an operator who talks to node `via`.
    pub fn operator(&self, via: usize) -> Orama {
        Orama::new()
            .env("ORAMA_API_URL", self.node(via).url())
            .env("ORAMA_ADMIN_TOKEN", self.node(via).admin_token())
    }

    /// Runs `orama cluster status --without` for node `i`.
    pub async fn status_without(&self, via: usize, i: usize) -> CliOutput {
        let args = ["cluster", "status", "--without", &self.name(i)];
        self.operator(via).run(&args).await
    }

    /// Waits until the CLI says that node `i` may be stopped.
    pub async fn await_may_stop(&self, via: usize, i: usize) {
        eventually(async || match self.status_without(via, i).await {
            output if output.code == 0 => Ok(()),
            output => Err(output.all()),
        })
        .await;
    }

    /// Node `i` in the status of node `via`, or `None` if it is not a member.
    pub async fn member(&self, via: usize, i: usize) -> Option<ClusterNode> {
        let status = self.wait_until(via, |_| None).await;
        let name = self.name(i);
        status.nodes.into_iter().find(|node| node.name == name)
    }

    /// Waits until node `via` has noticed that a member is down.
    pub async fn await_unreachable(&self, via: usize, i: usize) {
        eventually(async || match self.member(via, i).await {
            Some(member) if member.state == "unreachable" => Ok(()),
            Some(member) => Err(format!("{} is {}", member.name, member.state)),
            None => panic!("{} is no longer a member", self.name(i)),
        })
        .await;
    }

    /// Asks node `i` to leave. The request runs in a task, because it returns only when the node has left or after a
    /// minute. It is repeated while the metadata has no leader. For a running node, it accepts shorter histories.
    pub fn begin_leave(&self, via: usize, i: usize) -> JoinHandle<Option<Reply>> {
        let gateway = self.node(via).gateway();
        let path = format!("/v1/admin/cluster/nodes/{}/leave", self.name(i));
        let body = serde_json::json!({"accept_data_loss": self.running().contains(&i)});
        tokio::spawn(async move {
            loop {
                let request = gateway.request(Method::POST, &path).body(body.to_string());
                let reply = try_send(request).await.ok()?;
                if reply.status != 503 {
                    println!("{path}: {reply:?}");
                    return Some(reply);
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        })
    }

    /// Waits until one of the `leaving` nodes says that it waits for something with these words. Fails at once if all
    /// of them have left.
    pub async fn await_waiting_for(&self, via: usize, leaving: &[usize], words: &str) {
        let names = Vec::from_iter(leaving.iter().map(|i| self.name(*i)));
        self.wait_until(via, |status| {
            let members = status.nodes.iter().filter(|it| names.contains(&it.name));
            let members = Vec::from_iter(members);
            assert!(
                !members.is_empty(),
                "{names:?} left without waiting for {words:?}"
            );
            let mut reasons = members.iter().flat_map(|member| &member.waiting_for);
            let is_waiting = reasons.any(|reason| reason.contains(words));
            (!is_waiting).then(|| format!("{names:?} do not wait for {words:?}"))
        })
        .await;
    }

    /// Removes a dead member. The request is repeated, because it may be rejected until every group has a leader again.
    pub async fn remove_dead(&mut self, via: usize, i: usize, body: Value) -> LeaveResponse {
        self.await_unreachable(via, i).await;
        let path = format!("/nodes/{}/leave", self.name(i));
        let attempt = async || match self.operate(via, &path, body.clone()).await {
            reply if matches!(reply.status, 200 | 202) => Ok(reply.parse()),
            reply => Err(format!("{reply:?}")),
        };
        let response = eventually(attempt).await;
        self.await_left(via, i).await;
        response
    }

    /// Waits until node `i` is no longer a member, and kills it, so that it cannot hand anything over afterwards.
    pub async fn await_left(&mut self, via: usize, i: usize) {
        let name = self.name(i);
        self.wait_until(via, |status| {
            let member = status.nodes.iter().find(|node| node.name == name)?;
            Some(format!("{name} waits for {:?}", member.waiting_for))
        })
        .await;
        self.kill(i);
    }
}
