//! The node's identity key, and the peer id and node id derived from it.

use std::sync::Arc;

use libp2p::PeerId;
use libp2p::identity::Keypair;
use orama_proto::NodeId;
use zeroize::Zeroizing;

/// The node's private key, whose public key is its identity. `Debug` redacts it.
#[derive(Clone)]
pub struct NodeKey(Arc<Zeroizing<[u8; 32]>>);

impl NodeKey {
    /// Generates a random key.
    pub fn generate() -> std::io::Result<Self> {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(seed.as_mut_slice()).map_err(std::io::Error::other)?;
        Ok(Self::from_bytes(seed))
    }
    /// Creates a key from an Ed25519 seed.
    pub fn from_bytes(seed: Zeroizing<[u8; 32]>) -> Self {
        Self(Arc::new(seed))
    }
    /// The 32 bytes, for the key file.
    pub fn expose(&self) -> &[u8; 32] {
        &self.0
    }
    /// The node that has this key: the first eight bytes of SHA-256 over the peer id.
    pub fn node_id(&self) -> NodeId {
        node_of(&self.pair().public().to_peer_id())
    }
    /// The key in the form that libp2p takes.
    pub(super) fn pair(&self) -> Keypair {
        let mut seed = Zeroizing::new(**self.0);
        match Keypair::ed25519_from_bytes(seed.as_mut_slice()) {
            Ok(pair) => pair,
            // libp2p only rejects seeds that do not have 32 bytes.
            Err(_) => unreachable!("an Ed25519 seed has 32 bytes"),
        }
    }
}

impl std::fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("NodeKey(..)")
    }
}

/// Derives the node id from a peer id.
pub(super) fn node_of(peer: &PeerId) -> NodeId {
    let digest = ring::digest::digest(&ring::digest::SHA256, &peer.to_bytes());
    let mut first = [0; 8];
    first.copy_from_slice(&digest.as_ref()[..8]);
    NodeId(u64::from_be_bytes(first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_id_depends_only_on_the_key() {
        let key = NodeKey::from_bytes(Zeroizing::new([7; 32]));
        let again = NodeKey::from_bytes(Zeroizing::new(*key.expose()));
        assert_eq!(key.node_id(), again.node_id());
        assert_ne!(key.node_id(), NodeKey::generate().unwrap().node_id());
        // The derivation must never change, because membership is recorded by node id.
        assert_eq!(key.node_id().to_string(), "f88ff96e561cd45e");
    }

    #[test]
    fn debug_redacts_the_key() {
        let key = NodeKey::from_bytes(Zeroizing::new([0xab; 32]));
        assert_eq!(format!("{key:?}"), "NodeKey(..)");
    }
}
