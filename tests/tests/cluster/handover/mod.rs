//! A member leaves only after its new holders have usable copies of everything that it stores.
//!
//! The tests hold a new member back by failing its writes of one kind of data, so they need no large data.

mod data_directory;
mod last_copy;
mod last_release;
mod leaving;
mod obstacles;

use std::path::{Path, PathBuf};

use orama_tests::cluster::{Cluster, Convergence};
use orama_tests::disk_faults::{Area, DiskFaults};

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};

/// Adds a member that cannot write to these areas, and waits until it is ready.
async fn add_held_back(cluster: &mut Cluster, faults: &DiskFaults, areas: &[Area]) -> usize {
    let i = cluster.add_later();
    for area in areas {
        faults.fail(cluster.node(i), *area);
    }
    cluster.start_node(i).await;
    i
}

/// Finds a module, an archive of static assets or a stored file in a data directory.
fn find_copy(data_dir: &Path, cid: &str) -> Option<PathBuf> {
    let stores = ["blobs", "files"].map(|store| data_dir.join(store));
    let dirs = stores.iter().flat_map(|store| store.read_dir().unwrap());
    let mut candidates = dirs.map(|dir| dir.unwrap().path().join(cid));
    candidates.find(|path| path.is_file())
}
