//! Runs a node from its start to its stop.
//!
//! A node of a cluster may look for its peers for a long time before it serves. Meanwhile `/livez` is true,
//! `/readyz` says what the node waits for, and a signal stops it. A node that was removed from its cluster
//! drains and stops by itself, and a node whose log or metadata has failed exits at once.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Context;
use orama_cluster::Cluster;
use tokio::sync::watch;

use super::announce::announce;
use super::scale_down::Pod;
use super::signals::{StopSignal, StopSignals, stop_now};
use super::start::{Running, start};
use super::stop::{self, Parts, Reason, StopTimes};
use super::watch::Watched;
use super::{failure, without_source};
use crate::config::Config;
use crate::gateway::Gateway;

/// How long a pod that is scaled down while it starts may still take to start, so that it can hand its data over.
/// Without a limit, a pod that never finds its cluster would use its whole grace period.
const START_AFTER_SCALE_DOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a node on the current actix system until it receives a stop signal.
pub(super) async fn serve(config: Config, watched: Option<Watched>) -> anyhow::Result<()> {
    let mut signals = StopSignals::new().context("cannot install signal handlers")?;
    let times = StopTimes {
        delay: config.settings.drain_delay,
        drain: config.settings.drain_timeout,
    };
    let is_worker = config.settings.worker;
    let statefulset = config.settings.statefulset.as_ref();
    let pod = statefulset.map(|set| Pod::new(set, &config.node_name, &config.settings.data_dir));
    let pod = pod.as_ref();
    let starting = start(config, watched, pod);
    let Some((running, was_scaled_down)) =
        start_unless_stopped(starting, pod, &mut signals).await?
    else {
        return Ok(());
    };
    let Running {
        started_at,
        announcement,
        mut removed,
        platform,
        gateway,
        metrics,
        health,
        failure,
        _dir,
        development,
    } = running;
    let Gateway {
        handle,
        sockets,
        server,
        ..
    } = gateway;
    let parts = Parts {
        platform,
        gateway: handle,
        sockets,
        metrics,
        health,
    };
    let cluster = parts.platform.cluster();
    let mut server = actix::spawn(server);
    let becomes_ready = async {
        let health = &parts.health;
        health.set_waiting("its data groups are initializing, electing a leader, or catching up");
        cluster.wait_until_usable().await;
        health.set_waiting("it is loading function modules");
        parts.platform.deployer().warmed_up().await;
        health.set_ready();
        announce(&announcement);
        tracing::info!(after = ?started_at.elapsed(), "ready");
        if let Some(development) = &development {
            development.run().await;
        }
        std::future::pending::<Infallible>().await
    };
    let resumes_departure = async {
        match pod {
            Some(pod) => pod.resume_departure(cluster).await,
            None => std::future::pending().await,
        }
    };
    let runs_until_stopped = async {
        let mut reason = Reason::Signal(StopSignal::Terminate);
        if !was_scaled_down {
            reason = tokio::select! {
                // An obsolete mark of a scale-down is removed before the node reports ready.
                biased;
                never = resumes_departure => match never {},
                signal = signals.next() => Reason::Signal(signal),
                () = until_true(&mut removed) => Reason::Removed,
                result = &mut server => {
                    let problem = match result {
                        Ok(Ok(())) => "it exited unexpectedly".to_owned(),
                        Ok(Err(error)) => error.to_string(),
                        Err(error) => error.to_string(),
                    };
                    anyhow::bail!("the gateway has stopped: {problem}");
                }
                never = becomes_ready => match never {},
            };
        }
        if let Some(pod) = pod
            && reason == Reason::Signal(StopSignal::Terminate)
            && (was_scaled_down || pod.begin_departure().await)
        {
            parts.health.set_draining();
            reason = hand_over(pod, cluster, times.delay, &mut removed, &mut signals).await;
        }
        if reason == Reason::Removed && cluster.rejection().is_some() {
            reason = Reason::Rejected;
        }
        stop::stop(&parts, reason, times, &mut signals).await;
        anyhow::Ok(reason)
    };
    let reason = tokio::select! {
        biased;
        () = failure.failed() => None,
        reason = runs_until_stopped => Some(reason?),
    };
    let Some(reason) = reason else {
        failure::disconnect_clients(&parts).await;
        drop(development);
        // Returning would wait for threads that may be blocked on the disk.
        stop_now()
    };
    if let Some(pod) = pod
        && cluster.has_left()
    {
        pod.finish_departure().map_err(without_source)?;
    }
    if let Some(rejection) = cluster.rejection().filter(|_| reason == Reason::Rejected) {
        return Err(without_source(rejection));
    }
    if is_worker && reason == Reason::Removed {
        // Exits with an error, so that the supervisor restarts the worker.
        anyhow::bail!("the cluster has dropped this worker: restart it");
    }
    Ok(())
}

/// Returns the started node and whether it was scaled down meanwhile, or `None` if a signal has stopped the start.
async fn start_unless_stopped(
    starting: impl Future<Output = anyhow::Result<Running>>,
    pod: Option<&Pod>,
    signals: &mut StopSignals,
) -> anyhow::Result<Option<(Running, bool)>> {
    let mut starting = std::pin::pin!(starting);
    let mut signal = tokio::select! {
        // The first poll opens the data directory, in which a scale-down is recorded.
        biased;
        running = &mut starting => return Ok(Some((running?, false))),
        signal = signals.next() => signal,
    };
    if let Some(pod) = pod
        && signal == StopSignal::Terminate
        && pod.begin_departure().await
    {
        tokio::select! {
            running = &mut starting => return Ok(Some((running?, true))),
            second = signals.next() => signal = second,
            () = tokio::time::sleep(START_AFTER_SCALE_DOWN_TIMEOUT) => {}
        }
        tracing::warn!(
            "this node stops without a handover: if it has joined its cluster, it stays a member"
        );
    }
    tracing::info!(%signal, "stopped before the node was ready");
    Ok(None)
}

/// Leaves the cluster, and keeps serving peers while this node's data moves. Returns when the node is no longer a
/// member, when the scale-down was reverted in time, or on another signal.
async fn hand_over(
    pod: &Pod,
    cluster: &Cluster,
    drain_delay: Duration,
    removed: &mut watch::Receiver<bool>,
    signals: &mut StopSignals,
) -> Reason {
    let leaving = async {
        // Waits before leaving, because clients keep arriving during the drain delay. A node with little data would
        // otherwise leave too early to serve them.
        tokio::time::sleep(drain_delay).await;
        pod.leave(cluster).await;
    };
    tokio::select! {
        () = leaving => Reason::Signal(StopSignal::Terminate),
        () = until_true(removed) => Reason::Removed,
        signal = signals.next() => Reason::Signal(signal),
    }
}

/// Waits until the value is true. Never returns if the sender is dropped first.
async fn until_true(flag: &mut watch::Receiver<bool>) {
    if flag.wait_for(|set| *set).await.is_err() {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn dropped_sender_does_not_count_as_removal() {
        let (sender, mut flag) = watch::channel(false);
        sender.send_replace(true);
        until_true(&mut flag).await;
        let (sender, mut flag) = watch::channel(false);
        drop(sender);
        let wait = tokio::time::timeout(Duration::from_millis(20), until_true(&mut flag));
        assert!(wait.await.is_err());
    }
}
