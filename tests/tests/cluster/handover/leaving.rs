//! What a leaving member waits for, and what it does meanwhile.

use std::time::{Duration, Instant};

use orama_proto::api::LeaveResponse;
use orama_tests::cluster::Cluster;
use orama_tests::disk_faults::{Area, DiskFaults};
use orama_tests::{Acknowledged, Deploy, PATIENCE, Tenant, eventually, guests};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use super::{THREE_NODES, add_held_back, find_copy};

/// Long enough for several rounds of the controller, which runs twice a second.
const CONTROLLER_ROUNDS: Duration = Duration::from_secs(2);

async fn post(tenant: &Tenant, path: &str, body: Value) -> Value {
    let reply = tenant.json(Method::POST, path, &body).await;
    assert!((200..300).contains(&reply.status), "{path}: {reply:?}");
    reply.json()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_member_stays_until_its_successor_has_a_restored_database() {
    let faults = DiskFaults::default();
    let mut cluster = Cluster::founder(faults.options(1)).await;
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    shop.restore().await;
    // The new member cannot replay the restore, so it needs a copy of the whole database.
    let new = add_held_back(&mut cluster, &faults, &[Area::DatabaseCopies]).await;
    shop.connect(cluster.node(new));

    cluster.begin_leave(new, 0);
    let reason = "n2 to rebuild the database of shop";
    cluster.await_waiting_for(new, &[0], reason).await;
    shop.verify().await;

    faults.heal_all();
    cluster.await_left(new, 0).await;
    shop.verify().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_are_replaced_by_three_without_losing_any_kind_of_data() {
    let faults = DiskFaults::default();
    let mut cluster = Cluster::start(3, faults.options(1)).await;
    cluster.converged(THREE_NODES).await;
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    shop.restore().await;
    let function = shop.deploy("site").await;
    let mut cids = vec![function.wasm_cid, function.pages_cid.unwrap()];
    for _ in 0..5 {
        cids.push(shop.upload().await);
    }
    let entry = json!({"dmap": "default", "key": "answer", "value": 42});
    post(&shop.client, "/v1/cache/put", entry).await;
    for _ in 0..3 {
        add_held_back(&mut cluster, &faults, &[Area::DatabaseCopies]).await;
    }
    let old = [0, 1, 2];
    let new = [3, 4, 5];

    for i in old {
        cluster.begin_leave(new[0], i);
    }
    let reason = "to rebuild the database of shop";
    cluster.await_waiting_for(new[0], &old, reason).await;
    faults.heal_all();
    for i in old {
        cluster.await_left(new[0], i).await;
    }

    // This comes before any request, which would fetch a missing copy.
    for cid in &cids {
        let copies = new.map(|i| find_copy(cluster.node(i).data_dir(), cid));
        assert!(copies.iter().flatten().count() >= 2, "{cid}: {copies:?}");
    }
    shop.connect(cluster.node(new[1]));
    shop.verify().await;
    let key = json!({"dmap": "default", "key": "answer"});
    assert_eq!(post(&shop.client, "/v1/cache/get", key).await["value"], 42);
}

#[tokio::test(flavor = "multi_thread")]
async fn leave_shows_that_it_waits_for_the_modules_and_assets_of_all_versions() {
    let faults = DiskFaults::default();
    let mut cluster = Cluster::founder(faults.options(1)).await;
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    for name in ["site", "site", "api"] {
        shop.deploy(name).await;
    }
    let new = add_held_back(&mut cluster, &faults, &[Area::Blobs]).await;

    let operator = cluster.operator(new);
    let args = ["cluster", "leave", "n1", "--force"];
    let mut leave = operator.command(operator.home(), &args).spawn().unwrap();
    let mut progress = BufReader::new(leave.stderr.take().unwrap()).lines();
    let shows_modules = async {
        while let Some(line) = progress.next_line().await.unwrap() {
            println!("{line}");
            if line.contains("Waiting for") && line.contains("module") {
                return true;
            }
        }
        false
    };
    let shows_modules = tokio::time::timeout(PATIENCE, shows_modules).await;
    assert_eq!(shows_modules, Ok(true), "leave must wait for the modules");
    let status = operator.run(&["cluster", "status"]).await.stdout;
    assert!(status.contains("Waiting for"), "{status}");

    faults.heal_all();
    cluster.await_left(new, 0).await;
    let output = leave.wait_with_output().await.unwrap();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    shop.connect(cluster.node(new));
    shop.verify().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaving_member_that_is_killed_stays_and_finishes_when_it_returns() {
    let faults = DiskFaults::default();
    let mut cluster = Cluster::founder(faults.options(1)).await;
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    shop.deploy("site").await;
    shop.upload().await;
    let new = add_held_back(&mut cluster, &faults, &[Area::Blobs, Area::Files]).await;
    let id = cluster.id_of(0).await;

    // From here on, only its module and its file keep it in the cluster.
    cluster.begin_leave(new, 0);
    cluster
        .wait_until(new, |status| {
            let needs_it = status.groups.iter().find(|group| {
                group.voters.contains(&id) || (group.id > 0 && group.learners.contains(&id))
            });
            needs_it.map(|group| format!("n1 is still in {}", group.name))
        })
        .await;
    cluster.kill(0);
    cluster.await_waiting_for(new, &[0], "n1 to return").await;
    let noticed_at = Instant::now();
    while noticed_at.elapsed() < CONTROLLER_ROUNDS {
        assert!(cluster.member(new, 0).await.is_some(), "n1 was removed");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }

    cluster.spawn(0);
    cluster.await_waiting_for(new, &[0], "module").await;
    faults.heal(Area::Blobs);
    cluster.await_waiting_for(new, &[0], "file").await;
    faults.heal(Area::Files);
    cluster.await_left(new, 0).await;
    shop.connect(cluster.node(new));
    shop.verify().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_leaving_member_lacks_is_reported_and_blocks_nothing() {
    let mut cluster = Cluster::founder(Default::default()).await;
    cluster.allow_error("a file cannot be stored or read");
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    shop.deploy("site").await;
    shop.upload().await;
    let mut unlucky = Acknowledged::create(cluster.node(0), "unlucky").await;
    let module = unlucky.deploy("gone").await.wasm_cid;
    let file = unlucky.upload().await;
    for cid in [module, file] {
        let copy = find_copy(cluster.node(0).data_dir(), &cid).unwrap();
        std::fs::remove_file(copy).unwrap();
    }
    let new = cluster.add().await;

    let reply = cluster.begin_leave(new, 0).await.unwrap().unwrap();
    let response: LeaveResponse = reply.parse();
    let lacking = response.lacking.join(", ");
    for words in ["module", "file", "unlucky"] {
        assert!(lacking.contains(words), "{words:?} is not in {reply:?}");
    }
    assert!(!lacking.contains("shop"), "{lacking}");
    assert_eq!(response.lost, [""; 0]);
    cluster.await_left(new, 0).await;
    shop.connect(cluster.node(new));
    shop.verify().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outgoing_leader_runs_events_schedules_and_workflows() {
    let faults = DiskFaults::default();
    let mut cluster = Cluster::start(3, faults.options(1)).await;
    cluster.converged(THREE_NODES).await;
    let shop = cluster.node(1).tenant("shop").await;
    for name in ["on-event", "on-tick"] {
        shop.deploy(Deploy::new(name, &guests::echo())).await;
    }
    let source = "export default { workflow: (input, step) => step.do('add', () => input.n + 1) }";
    let workflow = Deploy::new("flow", &guests::script(source));
    shop.deploy(workflow).await;
    let topic = json!({"topic": "orders"});
    post(&shop, "/v1/functions/on-event/triggers", topic).await;

    // n1 keeps leading: the other voters are drained, and its replacement cannot start its replica.
    let new = add_held_back(&mut cluster, &faults, &[Area::Replica(1)]).await;
    cluster.node(new).allow_error("a replica cannot be started");
    let new_id = cluster.id_of(new).await;
    for name in ["n2", "n3"] {
        let path = format!("/nodes/{name}/drain");
        eventually(async || match cluster.operate(0, &path, json!({})).await {
            reply if reply.status == 200 => Ok(()),
            reply => Err(format!("{reply:?}")),
        })
        .await;
    }
    cluster.make_leader(1, 1, 0).await;
    cluster.begin_leave(1, 0);
    cluster
        .wait_until(1, |status| {
            let is_replacing = status.groups[1].learners.contains(&new_id);
            (!is_replacing).then(|| "n4 has not joined data-1".to_owned())
        })
        .await;
    assert_eq!(cluster.leader(1, 1).await, Some(0));

    let message = json!({"topic": "orders", "data_base64": "e30="});
    post(&shop, "/v1/pubsub/publish", message).await;
    let schedule = json!({"cron_expression": "* * * * * *"});
    post(&shop, "/v1/functions/on-tick/triggers", schedule).await;
    post(&shop, "/v1/functions/flow/runs?id=one", json!({"n": 1})).await;
    for name in ["on-event", "on-tick"] {
        eventually(async || match shop.logs(name).await.count {
            0 => Err(format!("{name} has not run")),
            _ => Ok(()),
        })
        .await;
    }
    let run = eventually(async || match shop.get("/v1/runs/one").await.json() {
        run if run["run"]["ended_at"].is_string() => Ok(run),
        run => Err(format!("the workflow has not finished: {run}")),
    });
    assert_eq!(run.await["output"], 2);
}
