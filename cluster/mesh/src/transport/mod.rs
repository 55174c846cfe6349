//! From a socket to lanes: TCP, then Noise and admission, then Yamux, then one
//! stream per lane and direction, and two for gossip.

mod behaviour;
mod gossip;
mod swarm;
mod watchdog;

use std::time::Duration;

use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, Transport};
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::{PeerId, Swarm, noise, tcp, yamux};

use behaviour::Lanes;
pub(super) use behaviour::{Direction, MeshBehaviour, Opened};
pub(super) use swarm::{Command, Dialled, Driver};
use watchdog::IdleTimeout;

use super::admission::Admission;
use super::metrics::Metrics;
use super::secrets::ClusterSecrets;

/// How long a new connection may take until it is admitted and Yamux runs.
pub(super) const ADMISSION_TIMEOUT: Duration = Duration::from_secs(5);
/// The stream limit per connection: the lanes, gossip, and headroom for streams that are being rejected.
const STREAMS_MAX: usize = 16;
/// A connection without lanes is closed after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Builds the swarm, which is not yet listening.
pub(super) fn build(
    pair: &Keypair,
    secrets: &ClusterSecrets,
    metrics: &Metrics,
) -> Result<Swarm<MeshBehaviour>, String> {
    let own_id = pair.public().to_peer_id();
    let config = libp2p::swarm::Config::with_tokio_executor()
        .with_idle_connection_timeout(IDLE_TIMEOUT)
        .with_max_negotiating_inbound_streams(STREAMS_MAX);
    Ok(Swarm::new(
        boxed(pair, secrets, metrics).map_err(|error| error.to_string())?,
        MeshBehaviour {
            lanes: Lanes::default(),
            gossip: gossip::behaviour()?,
        },
        own_id,
        config,
    ))
}

fn boxed(
    pair: &Keypair,
    secrets: &ClusterSecrets,
    metrics: &Metrics,
) -> Result<Boxed<(PeerId, StreamMuxerBox)>, noise::Error> {
    let own_id = pair.public().to_peer_id();
    let admission = Admission::new(noise::Config::new(pair)?, own_id, secrets, metrics.clone());
    let mut muxer = yamux::Config::default();
    muxer.set_max_num_streams(STREAMS_MAX);
    Ok(
        tcp::tokio::Transport::new(tcp::Config::default().nodelay(true))
            .map(|socket, _| IdleTimeout::new(socket))
            .upgrade(Version::V1)
            .authenticate(admission)
            .multiplex(muxer)
            .timeout(ADMISSION_TIMEOUT)
            .boxed(),
    )
}
