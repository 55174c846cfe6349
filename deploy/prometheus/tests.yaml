# Unit tests for the alert rules. Run them with `promtool test rules tests.yaml`.

rule_files: [rules.yaml]
evaluation_interval: 15s

tests:
  - interval: 15s
    input_series:
      - series: orama_cluster_node_unstable{instance="flaps"}
        values: 1x40
      - series: orama_cluster_node_unstable{instance="recovered"}
        values: 1x8 0x31
    alert_rule_test:
      - alertname: OramaNodeUnstable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: flaps}
            exp_annotations:
              runbook_url: docs/operations/network-faults.md#how-links-are-judged
              summary: "flaps has an unstable network"
              description: >-
                Most of its links flap or lose packets. The other nodes avoid it, but its own clients are affected.
                `orama cluster status` names the links.
  # One Prometheus discovers two clusters by annotation, so no job is named orama. One pod of the first cluster is
  # deleted after 2 minutes and the other two after 10. Deleted pods leave no `up` series.
  - interval: 15s
    input_series:
      - series: orama_node_info{job="pods",instance="10.0.0.1:9090",cluster_id="a",name="10.0.0.1:9090"}
        values: 1x40 stale
      - series: orama_cluster_members{job="pods",instance="10.0.0.1:9090",cluster_id="a",state="active"}
        values: 3x40 stale
      - series: orama_node_info{job="pods",instance="10.0.0.2:9090",cluster_id="a",name="10.0.0.2:9090"}
        values: 1x40 stale
      - series: orama_cluster_members{job="pods",instance="10.0.0.2:9090",cluster_id="a",state="active"}
        values: 2x40 stale
      - series: orama_cluster_members{job="pods",instance="10.0.0.2:9090",cluster_id="a",state="draining"}
        values: 1x40 stale
      - series: orama_node_info{job="pods",instance="10.0.0.3:9090",cluster_id="a",name="10.0.0.3:9090"}
        values: 1x8 stale
      - series: orama_cluster_members{job="pods",instance="10.0.0.3:9090",cluster_id="a",state="active"}
        values: 3x8 stale
      - series: orama_cluster_workers{job="pods",instance="10.0.0.1:9090"}
        values: 0x40 stale
      - series: orama_mesh_links{job="pods",instance="10.0.0.1:9090"}
        values: 2x8 1x31 stale
      - series: orama_cluster_workers{job="pods",instance="10.0.0.2:9090"}
        values: 0x40 stale
      - series: orama_mesh_links{job="pods",instance="10.0.0.2:9090"}
        values: 2x40 stale
      - series: orama_node_info{job="pods",instance="10.0.1.1:9090",cluster_id="b",name="10.0.1.1:9090"}
        values: 1x200
      - series: orama_cluster_members{job="pods",instance="10.0.1.1:9090",cluster_id="b",state="active"}
        values: 1x200
      - series: orama_cluster_workers{job="pods",instance="10.0.1.1:9090"}
        values: 0x200
      - series: orama_mesh_links{job="pods",instance="10.0.1.1:9090"}
        values: 0x200
      - series: orama_raft_applied_index{job="pods",instance="10.0.0.1:9090",group="meta"}
        values: 900000x200
      - series: orama_raft_applied_index{job="pods",instance="10.0.1.1:9090",group="meta"}
        values: 5x200
    alert_rule_test:
      - alertname: OramaNodeDown
        eval_time: 2m
      - alertname: OramaNodeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/cluster.md#replacing-a-failed-node
              summary: "Cluster nodes down: 1"
              description: >-
                `orama cluster status` names the nodes. In a three-node cluster, another failure blocks all
                writes. After --replace-after, their replicas move to other members, if there are any.
      - alertname: OramaLinksMissing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: ticket, job: pods, instance: "10.0.0.1:9090"}
            exp_annotations:
              runbook_url: docs/operations/network-faults.md#what-happens-in-each-fault
              summary: "10.0.0.1:9090 is not connected to all other nodes"
              description: >-
                This may be a network partition between nodes that are all up. orama_mesh_links_ended_total
                counts dropped connections by reason.
      # The second cluster's lower index is not replication lag.
      - alertname: OramaReplicaBehind
        eval_time: 8m
      - alertname: OramaDown
        eval_time: 8m
      - alertname: OramaDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: page, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/cluster.md#failover-and-failure-modes
              summary: "The whole cluster is down"
              description: >-
                All nodes were stopped, or Prometheus can no longer reach them.

  # The alert fires for a cluster with an even number of voters, although another cluster has an odd number.
  - interval: 1m
    input_series:
      - series: orama_cluster_voters{instance="a"}
        values: 2x60
      - series: orama_cluster_voters{instance="b"}
        values: 3x60
      - series: orama_node_info{instance="a",cluster_id="even",name="a"}
        values: 1x60
      - series: orama_cluster_members{instance="a",cluster_id="even",state="active"}
        values: 2x60
      - series: orama_node_info{instance="b",cluster_id="odd",name="b"}
        values: 1x60
      - series: orama_cluster_members{instance="b",cluster_id="odd",state="active"}
        values: 3x60
    alert_rule_test:
      - alertname: OramaVotersEven
        eval_time: 20m
      - alertname: OramaVotersEven
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: even}
            exp_annotations:
              runbook_url: docs/operations/cluster.md#replication-and-quorum
              summary: "The metadata group has an even number of voters"
              description: >-
                An even number tolerates no more failures than the next smaller odd number. Add or remove a
                node.

  # Rates below the threshold do not add up across clusters. Workers count too.
  - interval: 1m
    input_series:
      - series: orama_node_info{instance="1",cluster_id="a",name="1"}
        values: 1x60
      - series: orama_cluster_members{instance="1",cluster_id="a",state="active"}
        values: 1x60
      - series: orama_node_info{instance="2",cluster_id="b",name="2"}
        values: 1x60
      - series: orama_cluster_members{instance="2",cluster_id="b",state="active"}
        values: 1x60
      - series: orama_node_info{instance="worker",cluster_id="a",name="worker"}
        values: 1x60
      - series: orama_forwarded_out_total{instance="1",outcome="lost"}
        values: 0+4x60
      - series: orama_forwarded_out_total{instance="2",outcome="lost"}
        values: 0+4x60
      - series: orama_forwarded_out_total{instance="worker",outcome="lost"}
        values: 0x30 0+60x30
    alert_rule_test:
      - alertname: OramaForwardedLost
        eval_time: 30m
      - alertname: OramaForwardedLost
        eval_time: 55m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/scaling.md#node-crashes-and-retries
              summary: "Forwarded invocations are being lost"
              description: >-
                Callers do not learn the outcome of these invocations. A node or a connection between nodes
                fails repeatedly.

  # A node without a replica reports no backup, and a lagging node reports an older backup.
  - interval: 1m
    input_series:
      - series: orama_backup_age_seconds{cluster_id="a", instance="1"}
        values: 93000+60x60
      - series: orama_backup_age_seconds{cluster_id="a", instance="2"}
        values: -1x60
      - series: orama_backup_age_seconds{cluster_id="a", instance="3"}
        values: 200000+60x60
      - series: orama_backup_age_seconds{cluster_id="never", instance="4"}
        values: -1x60
    alert_rule_test:
      - alertname: OramaBackupOld
        eval_time: 10m
      - alertname: OramaBackupOld
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/backup.md#monitoring-backups
              summary: "The last complete backup is 1d 2h 40m 0s old"
              description: >-
                Later backups did not run, or were partial. Check the output of `orama backup`.

  # Errors add up over the nodes of a cluster. A low error rate does not alert, nor do the few failures of a function
  # that rarely runs.
  - interval: 1m
    input_series:
      - series: orama_node_info{instance="1",cluster_id="a",name="1"}
        values: 1x60
      - series: orama_cluster_members{instance="1",cluster_id="a",state="active"}
        values: 2x60
      - series: orama_node_info{instance="2",cluster_id="a",name="2"}
        values: 1x60
      - series: orama_cluster_members{instance="2",cluster_id="a",state="active"}
        values: 2x60
      - series: orama_function_seconds_count{instance="1",function="shop/cart",status="failed"}
        values: 0+60x60
      - series: orama_function_seconds_count{instance="2",function="shop/cart",status="success"}
        values: 0+180x60
      - series: orama_function_seconds_count{instance="1",function="shop/list",status="failed"}
        values: 0+60x60
      - series: orama_function_seconds_count{instance="2",function="shop/list",status="success"}
        values: 0+6000x60
      - series: orama_function_seconds_count{instance="1",function="shop/report",status="failed"}
        values: 0+0.2x60
    alert_rule_test:
      - alertname: OramaFunctionErrors
        eval_time: 10m
      - alertname: OramaFunctionErrors
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a, function: shop/cart}
            exp_annotations:
              runbook_url: docs/guides/logs.md#search-logs
              summary: "25% of the invocations of shop/cart fail"
              description: >-
                `orama function logs NAME` shows the errors. If they began with a deploy, roll the function back.

  # Neither 4xx responses nor a low share or number of 5xx responses alert.
  - interval: 1m
    input_series:
      - series: orama_node_info{instance="1",cluster_id="a",name="1"}
        values: 1x60
      - series: orama_cluster_members{instance="1",cluster_id="a",state="active"}
        values: 1x60
      - series: orama_function_responses_total{instance="1",function="shop/cart",class="5xx"}
        values: 0+60x60
      - series: orama_function_responses_total{instance="1",function="shop/cart",class="2xx"}
        values: 0+180x60
      - series: orama_function_responses_total{instance="1",function="shop/list",class="5xx"}
        values: 0+60x60
      - series: orama_function_responses_total{instance="1",function="shop/list",class="4xx"}
        values: 0+6000x60
      - series: orama_function_responses_total{instance="1",function="shop/report",class="5xx"}
        values: 0+0.2x60
    alert_rule_test:
      - alertname: OramaFunction5xx
        eval_time: 5m
      - alertname: OramaFunction5xx
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a, function: shop/cart}
            exp_annotations:
              runbook_url: docs/guides/logs.md#http-requests-and-error-rates
              summary: "25% of the responses of shop/cart are 5xx"
              description: >-
                `orama logs --status 5xx` shows the requests. If they began with a deploy, roll the function back.

  - interval: 1m
    input_series:
      - series: orama_tls_certificate_expiry_timestamp_seconds{instance="plain"}
        values: 0x30
      - series: orama_tls_certificate_expiry_timestamp_seconds{instance="renewed"}
        values: 864000x5 7776000x24
      - series: orama_tls_certificate_expiry_timestamp_seconds{instance="stale"}
        values: 864000x30
    alert_rule_test:
      - alertname: OramaCertificateExpiring
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: stale}
            exp_annotations:
              runbook_url: docs/operations/tls.md#renewal
              summary: "The TLS certificate of stale expires within 14 days, or has expired"
              description: >-
                Renew the files of --tls-cert and --tls-key. If they are new, the node's log says why it rejects them.

  # Every node reports the usage of the whole cluster, so it is not summed, and a worker raises no second alert. Storage
  # comes from one node.
  - interval: 1m
    input_series:
      - series: orama_node_info{instance="1",cluster_id="a",name="1"}
        values: 1x60
      - series: orama_cluster_members{instance="1",cluster_id="a",state="active"}
        values: 2x60
      - series: orama_node_info{instance="2",cluster_id="a",name="2"}
        values: 1x60
      - series: orama_cluster_members{instance="2",cluster_id="a",state="active"}
        values: 2x60
      - series: orama_node_info{instance="worker",cluster_id="a",name="worker"}
        values: 1x60
      - series: orama_namespace_limit{instance="1",namespace="shop",limit="requests"}
        values: 100x60
      - series: orama_namespace_limit_used{instance="1",namespace="shop",limit="requests"}
        values: 50x19 90x40
      - series: orama_namespace_limit{instance="2",namespace="shop",limit="requests"}
        values: 100x60
      - series: orama_namespace_limit_used{instance="2",namespace="shop",limit="requests"}
        values: 50x19 85x40
      - series: orama_namespace_limit{instance="worker",namespace="shop",limit="requests"}
        values: 100x60
      - series: orama_namespace_limit_used{instance="worker",namespace="shop",limit="requests"}
        values: 50x19 85x40
      - series: orama_event_queue_usage_ratio{instance="2",namespace="shop",function="mailer",kind="events"}
        values: 0.75x60
      - series: orama_event_queue_usage_ratio{instance="2",namespace="shop",function="mailer",kind="dead_letters"}
        values: 0.75x60
      - series: orama_namespace_storage_ratio{instance="2",namespace="shop",kind="database"}
        values: 0.5x60
      - series: orama_namespace_storage_ratio{instance="2",namespace="shop",kind="files"}
        values: 0.95x60
    alert_rule_test:
      - alertname: OramaTenantNearLimit
        eval_time: 30m
      - alertname: OramaTenantNearLimit
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a, namespace: shop, tenant: shop, limit: requests}
            exp_annotations:
              runbook_url: docs/operations/tenants.md#limit-a-namespace
              summary: "shop uses 90% of its requests limit"
              description: >-
                Above the limit, requests get 429 and events wait. Check the tenants dashboard, and raise the limit
                with `orama namespace limits` if the load is legitimate.
      - alertname: OramaEventQueueFilling
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a, namespace: shop, tenant: shop, function: mailer}
            exp_annotations:
              runbook_url: docs/guides/triggers.md#pause-and-resume-event-delivery
              summary: "The queue of shop/mailer is 75% full"
              description: >-
                At the limit, publishers to its topics get 429. Enable or repair the function, or discard its events
                with `orama function disable mailer --discard`.
      - alertname: OramaDeadLettersFilling
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a, namespace: shop, tenant: shop, function: mailer}
            exp_annotations:
              runbook_url: docs/guides/triggers.md#dead-letters
              summary: "The dead letters of shop/mailer near their limit"
              description: >-
                At the limit, the oldest are deleted. Retry or discard them with `orama function dead-letters`.
      - alertname: OramaTenantStorageNearLimit
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a, namespace: shop, tenant: shop, kind: files}
            exp_annotations:
              runbook_url: docs/operations/tenants.md#size-limits
              summary: "shop uses 95% of its files storage"
              description: >-
                At the limit, writes that need more space are rejected. Ask the tenant to delete data, or raise the
                limit with `orama namespace limits`, or else --database-max-bytes or --storage-max-bytes.

  # A burst that drains raises nothing. The replicated outbox raises one alert, and so does each node's buffer.
  - interval: 1m
    input_series:
      - series: orama_node_info{instance="1",cluster_id="a",name="1"}
        values: 1x60
      - series: orama_cluster_members{instance="1",cluster_id="a",state="active"}
        values: 2x60
      - series: orama_node_info{instance="2",cluster_id="a",name="2"}
        values: 1x60
      - series: orama_cluster_members{instance="2",cluster_id="a",state="active"}
        values: 2x60
      - series: orama_node_info{instance="worker",cluster_id="a",name="worker"}
        values: 1x60
      - series: orama_audit_outbox_records{instance="1"}
        values: 500x9 3x9 0+20x40
      - series: orama_audit_outbox_records{instance="2"}
        values: 500x9 3x9 0+20x40
      - series: orama_audit_outbox_records{instance="worker"}
        values: 500x9 3x9 0+20x40
      - series: orama_audit_buffered_records{instance="1"}
        values: 5x60
      - series: orama_audit_buffered_records{instance="worker"}
        values: 0x19 0+30x40
    alert_rule_test:
      - alertname: OramaAuditBacklog
        eval_time: 18m
      - alertname: OramaAuditBacklog
        eval_time: 35m
      - alertname: OramaAuditBacklog
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/audit-log.md#crashes-and-outages
              summary: "500 audit records wait to be stored"
              description: >-
                The platform's database cannot be written, or an upgrade is unfinished. Check `orama cluster status`
                and the nodes' logs. A tenant with 1,000 waiting changes gets 503 for further ones.
          - exp_labels: {severity: ticket, instance: worker, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/audit-log.md#crashes-and-outages
              summary: "750 audit records wait to be stored"
              description: >-
                The platform's database cannot be written, or an upgrade is unfinished. Check `orama cluster status`
                and the nodes' logs. A tenant with 1,000 waiting changes gets 503 for further ones.
  # Each defect raises one alert for its node.
  - interval: 1m
    input_series:
      - series: orama_cluster_replicas_unusable{instance="stopped",defect="stopped"}
        values: 2x15
      - series: orama_cluster_replicas_unusable{instance="restarted",defect="stopped"}
        values: 1 0x14
      - series: orama_cluster_replicas_unusable{instance="fenced",defect="stopped"}
        values: 0x15
      - series: orama_cluster_replicas_unusable{instance="fenced",defect="fenced"}
        values: 1x15
      - series: orama_cluster_replicas_unusable{instance="full",defect="disk_full"}
        values: 5x15
      - series: orama_disk_free_bytes{instance="full"}
        values: 1000x15
      - series: orama_cluster_replicas_unusable{instance="mount",defect="disk_full"}
        values: 1x15
      - series: orama_disk_free_bytes{instance="mount"}
        values: 9000000000x15
      - series: orama_cluster_space_needed_bytes{instance="mount"}
        values: 10737418240x15
      - series: orama_cluster_space_needed_bytes{instance="full"}
        values: 0x15
      - series: orama_metadata_bytes{instance="mount"}
        values: 90x15
      - series: orama_metadata_limit_bytes{instance="mount"}
        values: 100x15
      - series: orama_metadata_bytes{instance="full"}
        values: 90x15
      - series: orama_metadata_limit_bytes{instance="full"}
        values: 200x15
    alert_rule_test:
      - alertname: OramaMetadataNearLimit
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: mount}
            exp_annotations:
              runbook_url: docs/reference/memory.md#metadata
              summary: "The metadata has 90% of its limit on mount"
              description: >-
                Deploys and new secrets of the largest namespaces are rejected first. Delete old versions, or give the
                nodes more memory.
      - alertname: OramaNoRoomToCatchUp
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: mount}
            exp_annotations:
              runbook_url: docs/operations/disk.md#a-member-without-room-to-catch-up
              summary: "mount needs 10GiB of free disk space to catch up"
              description: >-
                Its groups tolerate one failure less, so do not stop another node. Expand its disk, or start it with
                an empty data directory.
      - alertname: OramaReplicaStopped
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: stopped}
            exp_annotations:
              runbook_url: docs/operations/disk.md#stopped-data-groups
              summary: "Stopped replicas on stopped: 2"
              description: >-
                The groups tolerate one failure less, so do not stop another node. The node's log gives the reason. Free
                disk space or repair the disk, and then restart the node.
      - alertname: OramaDatabaseFenced
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: fenced}
            exp_annotations:
              runbook_url: docs/operations/disk.md#fenced-databases
              summary: "fenced cannot rebuild a fenced database"
              description: >-
                The other replicas serve the database. The node's log gives the reason, most likely a full disk or
                no reachable replica. Meanwhile the node postpones the group's snapshots
                (orama_sql_snapshots_put_off_seconds), and its Raft log grows.
      - alertname: OramaDiskFilling
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: page, instance: full}
            exp_annotations:
              runbook_url: docs/operations/disk.md#disk-full
              summary: "Low disk space on full"
              description: >-
                File uploads are rejected, or soon will be. Below 32 MiB all writes are rejected, except the
                deletion of a namespace. Expand the disk, or delete files and tables before then.
          - exp_labels: {severity: page, instance: mount}
            exp_annotations:
              runbook_url: docs/operations/disk.md#disk-full
              summary: "Low disk space on mount"
              description: >-
                File uploads are rejected, or soon will be. Below 32 MiB all writes are rejected, except the
                deletion of a namespace. Expand the disk, or delete files and tables before then.
  # The member of the second cluster has left after 50 minutes.
  - interval: 1m
    input_series:
      - series: orama_node_info{instance="1",cluster_id="a",name="1"}
        values: 1x70
      - series: orama_cluster_members{instance="1",cluster_id="a",state="leaving"}
        values: 1x70
      - series: orama_node_info{instance="2",cluster_id="a",name="2"}
        values: 1x70
      - series: orama_cluster_members{instance="2",cluster_id="a",state="leaving"}
        values: 1x70
      - series: orama_node_info{instance="3",cluster_id="b",name="3"}
        values: 1x50 0x19
      - series: orama_cluster_members{instance="3",cluster_id="b",state="leaving"}
        values: 1x50 0x19
    alert_rule_test:
      - alertname: OramaLeaveStuck
        eval_time: 55m
      - alertname: OramaLeaveStuck
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/cluster.md#removing-a-node
              summary: "A member has been leaving for more than an hour"
              description: >-
                `orama cluster status` names it and what it waits for. If it was stopped before it had handed its data
                over, start it again. On Kubernetes, scale the StatefulSet up until its pod exists.
  # The fault of the second node ends within a minute.
  - interval: 30s
    input_series:
      - series: orama_cluster_node_fault{instance="1",cause="disk_hung"}
        values: 1x6
      - series: orama_cluster_node_fault{instance="2",cause="metadata_behind"}
        values: 0x3 1 0
    alert_rule_test:
      - alertname: OramaNodeFault
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: page, instance: "1", cause: disk_hung}
            exp_annotations:
              runbook_url: docs/operations/impaired-nodes.md#faults
              summary: "1 has a fault: disk_hung"
              description: >-
                The node responds, but cannot do its work. `orama cluster status` describes the fault, and says whether
                the other members have taken over.
  # One of the two remaining members was down when the third reported.
  - interval: 1m
    input_series:
      - series: orama_node_info{instance="1",cluster_id="a",name="n1",role="member"}
        values: 1x3
      - series: orama_node_info{instance="2",cluster_id="a",name="n2",role="member"}
        values: 1x3
      - series: orama_cluster_members_diverged{instance="1"}
        values: 0 0 1 1
      - series: orama_cluster_members_diverged{instance="2"}
        values: 0x3
    alert_rule_test:
      - alertname: OramaMemberDiverged
        eval_time: 1m
      - alertname: OramaMemberDiverged
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: page, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/restored-machines.md#a-member-has-diverged
              summary: "A member has acknowledged changes that the rest of the cluster has lost"
              description: >-
                The other members were restored from older copies. Do not empty the data directory of the member that
                has stopped: it may have the only copy. `orama cluster status` names it.
  # Only the cluster a has the faults of Durable Objects.
  - interval: 1m
    input_series:
      - series: orama_durable_object_stops_total{cluster_id="a",reason="failed"}
        values: 0+10x30
      - series: orama_durable_object_stops_total{cluster_id="b",reason="idle"}
        values: 0+10x30
      - series: orama_durable_object_alarm_delay_seconds_bucket{cluster_id="a",le="30"}
        values: 0+5x30
      - series: orama_durable_object_alarm_delay_seconds_bucket{cluster_id="a",le="300"}
        values: 0+10x30
      - series: orama_durable_object_alarm_delay_seconds_bucket{cluster_id="a",le="+Inf"}
        values: 0+10x30
      - series: orama_durable_object_alarm_delay_seconds_bucket{cluster_id="b",le="30"}
        values: 0+10x30
      - series: orama_durable_object_alarm_delay_seconds_bucket{cluster_id="b",le="+Inf"}
        values: 0+10x30
      - series: orama_durable_object_alarms_unstarted_total{cluster_id="a"}
        values: 0+1x30
      - series: orama_durable_object_alarms_unstarted_total{cluster_id="b"}
        values: 0 9x29
      - series: orama_durable_object_alarms_abandoned_total{cluster_id="a"}
        values: 0x10 1x19
      - series: orama_durable_object_overloads_total{cluster_id="a",limit="memory"}
        values: 0+1x30
      - series: orama_durable_object_storage_ratio{cluster_id="a",namespace="shop"}
        values: 0.9x30
      - series: orama_durable_object_storage_ratio{cluster_id="a",namespace="blog"}
        values: 0.5x30
    alert_rule_test:
      - alertname: OramaObjectResets
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/durable-objects.md#monitoring
              summary: "Durable Objects keep being reset"
              description: >-
                They crash, time out or cannot commit. The logs of their functions have the reason.
      - alertname: OramaObjectAlarmsLate
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/durable-objects.md#monitoring
              summary: "A tenth of the alarms of Durable Objects start more than 30 s late"
              description: >-
                Check the CPU and memory of the replicas, and the limits of the namespaces.
      - alertname: OramaObjectAlarmsWaiting
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/durable-objects.md#failed-alarms
              summary: "Alarms of Durable Objects wait for a working release"
              description: >-
                A class has no alarm handler, or its constructor fails. Fix the function, or roll it back.
      - alertname: OramaObjectAlarmsExhausted
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/durable-objects.md#failed-alarms
              summary: "Alarms of Durable Objects have failed their last retry"
              description: >-
                Fix the cause, and run `orama durable-object retry-alarm` within 14 days.
      - alertname: OramaObjectsOverloaded
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/durable-objects.md#monitoring
              summary: "Calls to Durable Objects are rejected"
              description: >-
                A queue is full, or a replica lacks memory or instances. The dashboard shows which.
      - alertname: OramaObjectStorageNearLimit
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: a, namespace: shop, tenant: shop}
            exp_annotations:
              runbook_url: docs/operations/tenants.md#size-limits
              summary: "The Durable Objects of shop use over 85% of their room"
              description: >-
                Delete data, or raise the namespace's limit with `orama namespace limits`.

  - name: a disk alerts long before uploads stop
    interval: 1m
    input_series:
      - {series: 'orama_disk_free_ratio{instance="low"}', values: "0.24x10"}
      - {series: 'orama_disk_free_ratio{instance="roomy"}', values: "0.26x10"}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", instance!=""})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="OramaDiskLow", instance="low"}', value: 1}

  - name: damage alerts also after its repair, and so does a lost file
    interval: 1m
    input_series:
      - {series: 'orama_sql_damaged{instance="damaged"}', values: "1x10"}
      - {series: 'orama_sql_damaged{instance="repaired"}', values: "0x10"}
      - {series: 'orama_sql_damage_found_total{instance="repaired"}', values: "0 1x9"}
      - {series: 'orama_files_lost{instance="lost"}', values: "1x10"}
      - {series: 'orama_files_lost{instance="repaired"}', values: "0x10"}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", instance!=""})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="OramaDatabaseCheckFailed", instance="damaged"}', value: 1}
          - {labels: '{alertname="OramaDatabaseCheckFailed", instance="repaired"}', value: 1}
          - {labels: '{alertname="OramaFilesLost", instance="lost"}', value: 1}
  # Two replicas of data-1 are busy, but only one of data-2. A busy worker does not count.
  - interval: 1m
    input_series:
      - series: orama_cpu_utilization_ratio{instance="n1"}
        values: 0.95x30
      - series: orama_node_info{instance="n1",cluster_id="a",name="n1"}
        values: 1x30
      - series: orama_cluster_members{instance="n1",cluster_id="a",state="active"}
        values: 4x30
      - series: orama_raft_applied_index{instance="n1",group="data-1"}
        values: 7x30
      - series: orama_cpu_utilization_ratio{instance="n2"}
        values: 0.9x30
      - series: orama_node_info{instance="n2",cluster_id="a",name="n2"}
        values: 1x30
      - series: orama_cluster_members{instance="n2",cluster_id="a",state="active"}
        values: 4x30
      - series: orama_raft_applied_index{instance="n2",group="data-1"}
        values: 7x30
      - series: orama_raft_applied_index{instance="n2",group="data-2"}
        values: 7x30
      - series: orama_cpu_utilization_ratio{instance="n3"}
        values: 0.3x30
      - series: orama_node_info{instance="n3",cluster_id="a",name="n3"}
        values: 1x30
      - series: orama_cluster_members{instance="n3",cluster_id="a",state="active"}
        values: 4x30
      - series: orama_raft_applied_index{instance="n3",group="data-1"}
        values: 7x30
      - series: orama_raft_applied_index{instance="n3",group="data-2"}
        values: 7x30
      - series: orama_cpu_utilization_ratio{instance="n4"}
        values: 0.3x30
      - series: orama_node_info{instance="n4",cluster_id="a",name="n4"}
        values: 1x30
      - series: orama_cluster_members{instance="n4",cluster_id="a",state="active"}
        values: 4x30
      - series: orama_raft_applied_index{instance="n4",group="data-2"}
        values: 7x30
      - series: orama_cpu_utilization_ratio{instance="w1"}
        values: 1x30
    promql_expr_test:
      - expr: count by (cluster_id, group) (ALERTS{alertname="OramaReplicasShortOfCpu",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{cluster_id="a",group="data-1"}', value: 1}
  # Only the platform's own failures page. Functions run on another node.
  - interval: 1m
    input_series:
      - series: orama_node_info{instance="failing",cluster_id="failing",name="failing"}
        values: 1x20
      - series: orama_node_info{instance="failing-peer",cluster_id="failing",name="failing-peer"}
        values: 1x20
      - series: orama_http_requests_total{instance="failing",route="/",status="200"}
        values: 0+60x20
      - series: orama_http_requests_total{instance="failing",route="/",status="503"}
        values: 0+540x20
      - series: orama_function_responses_total{instance="failing-peer",class="5xx"}
        values: 0+0x20
      - series: orama_http_platform_failures_total{instance="failing"}
        values: 0+540x20
      - series: orama_node_info{instance="tenant",cluster_id="tenant",name="tenant"}
        values: 1x20
      - series: orama_node_info{instance="tenant-peer",cluster_id="tenant",name="tenant-peer"}
        values: 1x20
      - series: orama_http_requests_total{instance="tenant",route="/",status="503"}
        values: 0+540x20
      - series: orama_http_requests_total{instance="tenant",route="/",status="500"}
        values: 0+540x20
      - series: orama_http_requests_total{instance="tenant",route="/",status="429"}
        values: 0+540x20
      - series: orama_function_responses_total{instance="tenant-peer",class="5xx"}
        values: 0+1080x20
      - series: orama_http_platform_failures_total{instance="tenant"}
        values: 0+0x20
    promql_expr_test:
      - expr: count by (cluster_id) (ALERTS{alertname="OramaRequestsFailing",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{cluster_id="failing"}', value: 1}

  # Two jobs scrape the two members that are left of three, and name one of them differently.
  - name: a node that is scraped twice counts once
    interval: 1m
    input_series:
      - series: orama_node_info{job="pods",instance="10.0.0.1:9090",cluster_id="a",name="n1"}
        values: 1x30
      - series: orama_node_info{job="monitor",instance="10.0.0.1:9090",cluster_id="a",name="n1"}
        values: 1x30
      - series: orama_node_info{job="pods",instance="10.0.0.2:9090",cluster_id="a",name="n2"}
        values: 1x30
      - series: orama_node_info{job="monitor",instance="n2",cluster_id="a",name="n2"}
        values: 1x30
      - series: orama_cluster_members{job="pods",instance="10.0.0.1:9090",cluster_id="a",state="active"}
        values: 3x30
      - series: orama_cluster_members{job="monitor",instance="10.0.0.1:9090",cluster_id="a",state="active"}
        values: 3x30
      - series: orama_cluster_members{job="pods",instance="10.0.0.2:9090",cluster_id="a",state="active"}
        values: 3x30
      - series: orama_cluster_members{job="monitor",instance="n2",cluster_id="a",state="active"}
        values: 3x30
      - series: orama_forwarded_out_total{job="pods",instance="10.0.0.1:9090",outcome="lost"}
        values: 0+2x30
      - series: orama_forwarded_out_total{job="monitor",instance="10.0.0.1:9090",outcome="lost"}
        values: 0+2x30
      - series: orama_forwarded_out_total{job="pods",instance="10.0.0.2:9090",outcome="lost"}
        values: 0+2x30
      - series: orama_forwarded_out_total{job="monitor",instance="n2",outcome="lost"}
        values: 0+2x30
      - series: orama_invocations_refused_total{job="pods",instance="10.0.0.1:9090"}
        values: 0+45x30
      - series: orama_invocations_refused_total{job="monitor",instance="10.0.0.1:9090"}
        values: 0+45x30
    promql_expr_test:
      # Doubled, the lost and the rejected invocations would raise alerts too.
      - expr: count by (alertname) (ALERTS)
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="OramaNodeDown"}', value: 1}
    alert_rule_test:
      - alertname: OramaNodeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, cluster_id: a}
            exp_annotations:
              runbook_url: docs/operations/cluster.md#replacing-a-failed-node
              summary: "Cluster nodes down: 1"
              description: >-
                `orama cluster status` names the nodes. In a three-node cluster, another failure blocks all
                writes. After --replace-after, their replicas move to other members, if there are any.
