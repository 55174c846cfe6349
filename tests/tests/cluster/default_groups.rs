//! A cluster without `--data-groups`. Most other tests of `./check --all` set one group, which starts faster.

use std::collections::BTreeSet;

use orama_tests::Acknowledged;
use orama_tests::cluster::{Cluster, Convergence, Options};

const MEMBERS: usize = 3;

#[tokio::test(flavor = "multi_thread")]
async fn four_data_groups_by_default_each_keep_their_namespaces_across_a_restart() {
    let mut cluster = Cluster::prepared(MEMBERS, Options::default());
    for i in 0..MEMBERS {
        let node = cluster.node_mut(i);
        node.reconfigure(|builder| builder.without_env("ORAMA_DATA_GROUPS"));
    }
    cluster.start_all().await;
    let all = Convergence {
        members: MEMBERS,
        voters: MEMBERS,
    };
    cluster.converged(all).await;
    assert_eq!(cluster.data_groups(0).await, [1, 2, 3, 4]);

    // A namespace's group follows from a hash of its name.
    let mut namespaces = Vec::new();
    let mut used_groups = BTreeSet::new();
    while used_groups.len() < 4 {
        assert!(namespaces.len() < 30, "only {used_groups:?} are used");
        let name = format!("tenant-{}", namespaces.len());
        let namespace = Acknowledged::create(cluster.node(0), &name).await;
        let group = cluster.group_of(0, &name).await;
        used_groups.insert(group);
        namespaces.push((group, namespace));
    }

    cluster.restart_all_at_new_addresses().await;
    assert_eq!(cluster.data_groups(0).await, [1, 2, 3, 4]);
    for (i, (group, namespace)) in namespaces.iter_mut().enumerate() {
        namespace.connect(cluster.node(i % MEMBERS));
        namespace.verify().await;
        let name = &namespace.client.namespace;
        assert_eq!(cluster.group_of(0, name).await, *group, "{name}");
        cluster.replicas_equal(0, name, MEMBERS, false).await;
    }
}
