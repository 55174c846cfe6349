//! The expiry of results, workflow runs and invocation ids.

use std::time::{Duration, Instant};

use orama_actors::database::SqlCaller;
use orama_proto::RequestId;
use orama_proto::function::FunctionSpec;
use orama_proto::invocation::Principal;
use orama_proto::manifest::Manifest;
use orama_proto::sql::{OpKind, SqlError, SqlOp, SqlOutcome};

use super::start_node;
use crate::support::{ECHO, Node, Settings, ns, run_in_actix_system};

/// Runs a statement on the platform's own tables, and returns how many rows it changed.
async fn execute_as_platform(node: &Node, sql: &str) -> u64 {
    try_as_platform(node, sql).await.unwrap()
}

async fn try_as_platform(node: &Node, sql: &str) -> Result<u64, SqlError> {
    let namespace = ns("tenant");
    let request_id = RequestId::random();
    let caller = SqlCaller::new(&namespace, &request_id);
    let op = SqlOp {
        kind: OpKind::Own,
        sql: sql.into(),
        args: Vec::new(),
    };
    let deadline = Instant::now() + Duration::from_secs(10);
    let written = node
        .platform
        .sql()
        .execute(caller, vec![op], deadline)
        .await;
    match written?.outcome {
        SqlOutcome::Committed(done) => Ok(done[0].rows_affected),
        other => unreachable!("{other:?}"),
    }
}

#[test]
fn results_expire_without_further_invocations() {
    run_in_actix_system(async {
        let settings = Settings::default();
        let (dir, node) = start_node(&settings).await;
        node.deploy("tenant", "echo", ECHO, FunctionSpec::default())
            .await;
        let invoke = node.invoke("tenant", "echo", Principal::Admin, b"recent");
        let events = node.platform.events().clone();
        let options = Default::default();
        let queued = events
            .invocations()
            .invoke(node.platform.invoker(), invoke, &options);
        let recent = queued.await.unwrap().invocation_id;
        drop(events);
        // These are more rows than one transaction deletes.
        let old = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1500) \
            INSERT INTO _orama_calls (id, function, version, status, at) SELECT i, 'gone', 0, 'success', 7 FROM n";
        assert_eq!(execute_as_platform(&node, old).await, 1500);
        node.stop().await;

        let node = Node::start(dir.path(), &settings).await;
        while execute_as_platform(&node, "UPDATE _orama_calls SET version = 0").await > 1 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }

        // The periodic sweep also covers a paused namespace.
        node.platform.admin().pause(&ns("tenant")).await.unwrap();
        let events = node.platform.events();
        let sweep = tokio::spawn(events.sweep_results(Duration::from_millis(20)));
        for _ in 0..2 {
            assert_eq!(execute_as_platform(&node, old).await, 1500);
            let deadline = Instant::now() + Duration::from_secs(60);
            while execute_as_platform(&node, "UPDATE _orama_calls SET version = 0").await > 1 {
                assert!(Instant::now() < deadline, "expired results stay");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        sweep.abort();
        assert!(
            node.platform
                .events()
                .invocations()
                .state(&ns("tenant"), &recent)
                .await
                .is_ok()
        );
        node.stop().await;
    });
}

#[test]
fn finished_runs_and_ids_expire_and_only_used_versions_stay_pinned() {
    run_in_actix_system(async {
        let (_dir, node) = start_node(&Settings::default()).await;
        let events = node.platform.events();
        let tenant = ns("tenant");
        // Each run fails at once, because the function is not a workflow.
        for id in ["old", "recent", "current"] {
            node.deploy("tenant", "echo", ECHO, FunctionSpec::default())
                .await;
            let invoke = node.invoke("tenant", "echo", Principal::Admin, b"");
            let started = events
                .workflows()
                .start_run(node.platform.invoker(), &invoke, Some(id));
            started.await.unwrap();
            while events
                .workflows()
                .run_details(&tenant, id)
                .await
                .unwrap()
                .run
                .error
                .is_none()
            {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        let ids = "INSERT INTO _orama_invocation_ids VALUES ('echo', 'old', 'e', 7), ('echo', 'new', 'e', 9e15)";
        assert_eq!(execute_as_platform(&node, ids).await, 2);
        let expire = "UPDATE _orama_runs SET ended_at = 7 WHERE run <> 'recent'";
        assert_eq!(execute_as_platform(&node, expire).await, 2);

        let sweep = tokio::spawn(events.sweep_results(Duration::from_millis(20)));
        let pinned = || -> Vec<u64> {
            let pins = node.platform.cluster().meta().pinned_versions(&tenant);
            pins.into_iter().map(|(_, version)| version).collect()
        };
        let deadline = Instant::now() + Duration::from_secs(60);
        while pinned() != [2, 3] {
            assert!(Instant::now() < deadline, "pinned: {:?}", pinned());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        sweep.abort();
        assert_eq!(
            execute_as_platform(&node, "DELETE FROM _orama_invocation_ids").await,
            1
        );
        assert!(
            events
                .workflows()
                .run_details(&tenant, "old")
                .await
                .is_err()
        );
        let recent = events
            .workflows()
            .run_details(&tenant, "recent")
            .await
            .unwrap();
        assert_eq!(recent.input.to_string(), "{}");
        node.stop().await;
    });
}

#[test]
fn run_retention_applies_to_the_completed_and_cancelled_runs_of_its_function() {
    run_in_actix_system(async {
        let (_dir, node) = start_node(&Settings::default()).await;
        for (function, setting) in [
            ("short", ""),
            ("short", "run_retention: 3600"),
            ("long", "run_retention: 864000"),
            ("default", ""),
            ("zero", "run_retention: 0"),
        ] {
            let manifest = Manifest::parse(&format!("name: {function}\n{setting}")).unwrap();
            node.deploy("tenant", function, ECHO, manifest.spec).await;
        }
        let events = node.platform.events();
        let invoke = node.invoke("tenant", "default", Principal::Admin, b"");
        events
            .workflows()
            .start_run(node.platform.invoker(), &invoke, None)
            .await
            .unwrap();
        for (function, status, hours_ago, fate) in [
            ("short", "completed", "0", "kept"),
            ("short", "completed", "2", "deleted"),
            ("short", "cancelled", "2", "deleted"),
            ("short", "sleeping", "NULL", "kept"),
            ("short", "failed", "167", "kept"),
            ("short", "failed", "169", "deleted"),
            ("long", "completed", "239", "kept"),
            ("long", "completed", "241", "deleted"),
            ("default", "completed", "167", "kept"),
            ("default", "completed", "169", "deleted"),
            ("zero", "completed", "1", "deleted"),
            ("zero", "completed", "0", "kept"),
        ] {
            // More runs than one batch, which all ended at the same moment.
            let insert = format!(
                "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 150) \
                 INSERT INTO _orama_runs SELECT NULL, '{function}{status}{hours_ago}-' || i, '', '{function}', 1, 0, \
                 '', '{status}', 0, 7, (unixepoch() - {hours_ago} * 3600) * 1000000, NULL, NULL, '{fate}' FROM n"
            );
            assert_eq!(execute_as_platform(&node, &insert).await, 150);
        }
        let count = async |fate: &str| {
            let touch = format!("UPDATE _orama_runs SET calls = 0 WHERE input = '{fate}'");
            execute_as_platform(&node, &touch).await
        };
        let sweep = tokio::spawn(events.sweep_results(Duration::from_millis(20)));
        let deadline = Instant::now() + Duration::from_secs(120);
        while count("deleted").await > 0 {
            assert!(Instant::now() < deadline, "expired runs stay");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        sweep.abort();
        assert_eq!(count("kept").await, 6 * 150);
        node.stop().await;
    });
}

#[test]
#[ignore = "takes much CPU time; `./check --full` runs it"]
fn runs_expire_although_their_steps_exceed_the_work_limit() {
    assert_long_runs_expire(5_100, 1);
}

#[test]
fn runs_expire_although_their_steps_exceed_the_memory_for_rollback() {
    assert_long_runs_expire(700, 2_100);
}

fn assert_long_runs_expire(steps: usize, result_bytes: usize) {
    let result = "1".repeat(result_bytes);
    run_in_actix_system(async {
        let (_dir, node) = start_node(&Settings::default()).await;
        node.deploy("tenant", "echo", ECHO, FunctionSpec::default())
            .await;
        let events = node.platform.events();
        let invoke = node.invoke("tenant", "echo", Principal::Admin, b"");
        let started = events
            .workflows()
            .start_run(node.platform.invoker(), &invoke, None);
        started.await.unwrap();
        for run in 0..100 {
            let insert_run = format!(
                "INSERT INTO _orama_runs VALUES (NULL, '{run}', '', 'echo', 1, 0, '', 'completed', 0, 7, {run}, NULL, \
                 NULL, 'long')"
            );
            // The steps of concurrent runs are interleaved, so deleting them overwrites many pages.
            let insert_steps = format!(
                "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {steps}) \
                 INSERT INTO _orama_steps SELECT i * 100 + {run} * 37 % 100, '{run}', i, 'do', 'done', 1, 7, 7, \
                 NULL, NULL, '{result}' FROM n"
            );
            execute_as_platform(&node, &insert_run).await;
            execute_as_platform(&node, &insert_steps).await;
        }
        let sweep = tokio::spawn(events.sweep_results(Duration::from_millis(20)));
        let deadline = Instant::now() + Duration::from_secs(300);
        let touch = "UPDATE _orama_runs SET calls = 0 WHERE input = 'long'";
        // On a busy machine, a write behind the sweep's can time out.
        while try_as_platform(&node, touch).await.ok() != Some(0) {
            assert!(Instant::now() < deadline, "expired runs stay");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        sweep.abort();
        node.stop().await;
    });
}
