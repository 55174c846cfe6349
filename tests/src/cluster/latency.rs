//! Adds latency between nodes with a proxy in front of each node, because not every kernel has `netem`.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep_until};

/// The delay in each direction. A test may change it at any time.
#[derive(Debug, Clone, Default)]
pub struct Latency(Arc<Mutex<Duration>>);

impl Latency {
    pub fn set(&self, one_way: Duration) {
        *self.0.lock() = one_way;
    }

    /// Starts a proxy on a free port of `host`. The proxy runs until the tokio runtime shuts down.
    pub(super) fn proxy(&self, host: IpAddr, target: SocketAddr) -> SocketAddr {
        let listener = std::net::TcpListener::bind((host, 0)).expect("a free port");
        listener.set_nonblocking(true).expect("a socket option");
        let address = listener.local_addr().expect("an address");
        let (listener, latency) = (
            TcpListener::from_std(listener).expect("a runtime"),
            self.clone(),
        );
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let Ok(far) = TcpStream::connect(target).await else {
                    continue;
                };
                let _ = (near.set_nodelay(true), far.set_nodelay(true));
                let ((from_near, to_near), (from_far, to_far)) =
                    (near.into_split(), far.into_split());
                tokio::spawn(latency.clone().forward(from_near, to_far));
                tokio::spawn(latency.clone().forward(from_far, to_near));
            }
        });
        address
    }

    async fn forward(self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
        let (sender, mut in_flight) = tokio::sync::mpsc::unbounded_channel();
        tokio::spawn(async move {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(read @ 1..) = from.read(&mut buffer).await {
                let arrives = Instant::now() + *self.0.lock();
                let _ = sender.send((arrives, buffer[..read].to_vec()));
            }
        });
        while let Some((arrives, bytes)) = in_flight.recv().await {
            sleep_until(arrives).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    }
}
