//! Audit records of proposed changes.

use orama_proto::RequestId;
use orama_proto::audit::{AuditRecord, OPERATOR};
use orama_proto::command::MetaCommand;

use super::super::random_commands::deploy;
use super::super::{AuditScope, MetaStore, ProposeError, RequestAudit};
use super::{Node, create, func, ns, put, secret};

async fn propose_as(
    meta: &MetaStore,
    actor: &str,
    command: MetaCommand,
) -> Result<RequestAudit, ProposeError> {
    let draft = AuditRecord {
        actor: actor.into(),
        ..AuditRecord::default()
    };
    let scope = AuditScope::new(draft, false);
    let id = RequestId::from("t");
    scope.clone().run(meta.propose(&id, command)).await?;
    Ok(scope.take())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_records_survive_a_crash_and_exclude_rejected_changes() {
    let node = Node::new();
    let meta = node.open(5000).await;
    propose_as(&meta, OPERATOR, create("acme")).await.unwrap();
    assert!(propose_as(&meta, OPERATOR, create("acme")).await.is_err());
    propose_as(&meta, "key", secret(1, 8)).await.unwrap();
    let version = deploy(&ns("acme"), &func("hello"), 1);
    propose_as(&meta, "key", version).await.unwrap();
    put(&meta, secret(2, 8)).await;

    let copy = node.copy();
    let restarted = copy.open(5000).await;
    let outbox = restarted.audit_outbox(0, 10);
    let actual: Vec<_> = outbox
        .iter()
        .map(|(position, record)| (*position, &*record.actor, &*record.resource))
        .collect();
    let expected = [(1, OPERATOR, "acme"), (2, "key", "S1"), (3, "key", "hello")];
    assert_eq!(actual, expected);
    let created_at = restarted.namespace(&ns("acme")).unwrap().created_at;
    assert!(
        outbox
            .iter()
            .all(|(_, record)| record.namespace_created_at == created_at)
    );
    assert_eq!(outbox[2].1.details["version"], "1");
    restarted.shutdown().await;
    meta.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_audit_outbox_stops_tenants_but_not_the_operator() {
    let node = Node::new();
    let meta = node.open(5000).await;
    let is_full = |result| matches!(result, Err(ProposeError::AuditBacklog));
    let deploy_in_other = || deploy(&ns("other"), &func("hello"), 1);
    put(&meta, create("acme")).await;
    put(&meta, create("other")).await;
    for n in 0..3 {
        propose_as(&meta, "key", secret(n, 8)).await.unwrap();
    }
    assert!(is_full(propose_as(&meta, "key", secret(3, 8)).await));
    assert_eq!(meta.secrets(&ns("acme")).len(), 3);
    propose_as(&meta, "key", deploy_in_other()).await.unwrap();

    for n in 4..30 {
        let actor = [OPERATOR, "operator:ann"][n % 2];
        let request = propose_as(&meta, actor, secret(n, 8)).await.unwrap();
        assert!(request.recorded && request.unstored.is_empty());
    }
    assert!(is_full(propose_as(&meta, "key", deploy_in_other()).await));
    let request = propose_as(&meta, OPERATOR, secret(30, 8)).await.unwrap();
    assert_eq!(request.unstored[0].resource, "S30");
    assert_eq!(meta.audit_outbox_len(), 30);

    put(&meta, MetaCommand::DrainAuditOutbox { through: 30 }).await;
    propose_as(&meta, "key", secret(3, 8)).await.unwrap();
    assert_eq!(meta.audit_outbox(0, 10)[0].0, 31);
    meta.shutdown().await;
}
