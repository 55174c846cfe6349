# Prometheus alert rules for Orama. Add this file to `rule_files`.
#
# Severity `page` should wake someone: users are affected, or soon will be. Severity `ticket` can wait for working
# hours. Each `runbook_url` is a section of the manual. Replace its first part with the URL of your copy.
#
# No rule depends on a job name or another scrape label. Any service discovery works, also if it scrapes a node twice,
# and one Prometheus can monitor several clusters. `promtool test rules tests.yaml` runs the unit tests.

groups:
  - name: orama-cluster
    rules:
      # 1 for each node. Alerts join it to aggregate per cluster.
      - record: orama:node
        expr: group by (cluster_id, instance) (orama_node_info)
      # The targets that scrape a node which another target has already. Sums and counts leave them out.
      - record: orama:duplicate
        expr: >-
          group by (instance, job) (orama_node_info)
          unless on (instance, job) topk by (cluster_id, name, node_id) (1, orama_node_info)
      - alert: OramaGroupWithoutLeader
        expr: >-
          max by (cluster_id) (orama_cluster_groups_without_leader
          * on (instance) group_left (cluster_id) orama:node) > 0
        for: 30s
        labels: {severity: page}
        annotations:
          runbook_url: docs/operations/quorum-loss.md#symptoms
          summary: "A Raft group has no leader"
          description: >-
            Writes to the group wait or fail, but functions keep running. Most likely a quorum of its replicas
            is down or unreachable. `orama cluster status` names the group and the unreachable nodes.
      # Compares the member count that the nodes report with the number of scraped nodes. `up` would miss a deleted
      # pod, whose series disappears instead of becoming 0.
      - alert: OramaNodeDown
        expr: >-
          max by (cluster_id) (sum without (state) (orama_cluster_members))
          - count by (cluster_id) (group by (cluster_id, instance) (orama_cluster_members{state="active"}
          unless on (instance, job) orama:duplicate)) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: docs/operations/cluster.md#replacing-a-failed-node
          summary: "Cluster nodes down: {{ $value }}"
          description: >-
            `orama cluster status` names the nodes. In a three-node cluster, another failure blocks all
            writes. After --replace-after, their replicas move to other members, if there are any.
      # No node is left to report the cluster, so this rule looks back one day. Silence it after a deliberate
      # shutdown.
      - alert: OramaDown
        expr: >-
          group by (cluster_id) (last_over_time(orama_cluster_members{cluster_id!=""}[1d]))
          unless on (cluster_id) orama_cluster_members
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: docs/operations/cluster.md#failover-and-failure-modes
          summary: "The whole cluster is down"
          description: >-
            All nodes were stopped, or Prometheus can no longer reach them.
      - alert: OramaLinksMissing
        expr: >-
          sum without (state) (orama_cluster_members) - 1
          + ignoring (cluster_id) orama_cluster_workers
          - ignoring (cluster_id) orama_mesh_links > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/network-faults.md#what-happens-in-each-fault
          summary: "{{ $labels.instance }} is not connected to all other nodes"
          description: >-
            This may be a network partition between nodes that are all up. orama_mesh_links_ended_total counts
            dropped connections by reason.
      - alert: OramaNodeUnstable
        expr: orama_cluster_node_unstable > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/network-faults.md#how-links-are-judged
          summary: "{{ $labels.instance }} has an unstable network"
          description: >-
            Most of its links flap or lose packets. The other nodes avoid it, but its own clients are affected.
            `orama cluster status` names the links.
      # The gauge's other defects raise OramaDatabaseFenced and OramaDiskFilling.
      - alert: OramaReplicaStopped
        expr: max without (defect) (orama_cluster_replicas_unusable{defect="stopped"}) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/disk.md#stopped-data-groups
          summary: "Stopped replicas on {{ $labels.instance }}: {{ $value }}"
          description: >-
            The groups tolerate one failure less, so do not stop another node. The node's log gives the reason. Free
            disk space or repair the disk, and then restart the node.
      - alert: OramaLeaveStuck
        expr: max by (cluster_id) (orama_cluster_members{state="leaving"}) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/cluster.md#removing-a-node
          summary: "A member has been leaving for more than an hour"
          description: >-
            `orama cluster status` names it and what it waits for. If it was stopped before it had handed its data
            over, start it again. On Kubernetes, scale the StatefulSet up until its pod exists.
      - alert: OramaVotersEven
        expr: >-
          max by (cluster_id) ((orama_cluster_voters > 0 unless orama_cluster_voters % 2 == 1)
          * on (instance) group_left (cluster_id) orama:node)
        for: 30m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/cluster.md#replication-and-quorum
          summary: "The metadata group has an even number of voters"
          description: >-
            An even number tolerates no more failures than the next smaller odd number. Add or remove a node.
      - alert: OramaMetadataDiffer
        expr: >-
          max by (cluster_id) (orama_cluster_metadata_differ
          * on (instance) group_left (cluster_id) orama:node) > 0
        labels: {severity: page}
        annotations:
          runbook_url: docs/operations/cluster.md#replacing-a-lost-disk
          summary: "Metadata has diverged between nodes"
          description: >-
            Nodes may respond differently to the same request. `orama cluster status` names the nodes that
            differ. Run it against each node to find the node that differs from most, and restart that node
            with an empty data directory.
      - alert: OramaClocksApart
        expr: >-
          max by (cluster_id) (orama_cluster_clocks_apart_seconds
          * on (instance) group_left (cluster_id) orama:node) > 5
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/clocks.md#a-clock-that-differs-from-the-other-members
          summary: "Clock skew between nodes is {{ $value | humanizeDuration }}"
          description: >-
            Nodes may reject each other's tokens. Synchronize the clocks with NTP.
      - alert: OramaElections
        expr: >-
          max by (cluster_id, group) (changes(orama_raft_term[15m])
          * on (instance) group_left (cluster_id) orama:node) > 5
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/network-faults.md#high-latency-between-nodes
          summary: "Frequent leader elections in group {{ $labels.group }}"
          description: >-
            Each election blocks writes for about a second. Look for a slow disk (Raft log sync latency),
            packet loss or a node that is short of CPU.
      # Adds cluster_id, because the groups of different clusters have the same names.
      - record: orama:raft_applied_index
        expr: >-
          orama_raft_applied_index
          * on (instance) group_left (cluster_id) group by (cluster_id, instance) (orama_cluster_members)
      - alert: OramaReplicaBehind
        expr: >-
          max by (cluster_id, group) (orama:raft_applied_index)
          - on (cluster_id, group) group_right () orama:raft_applied_index > 10000
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/cluster.md#usable-replicas
          summary: "Replication lag on {{ $labels.instance }} in group {{ $labels.group }}"
          description: >-
            The node serves stale data. Its disk or network cannot keep up with the cluster's writes.
      # A quorum commits each write, so the second busiest of three replicas sets the pace.
      - alert: OramaReplicasShortOfCpu
        expr: >-
          quantile by (cluster_id, group) (0.5, avg_over_time(orama_cpu_utilization_ratio[5m])
          * on (instance) group_right ()
          group by (cluster_id, instance, group) (orama:raft_applied_index{group!="meta"})) > 0.85
        for: 15m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/scaling.md#when-workers-stop-helping
          summary: "The replicas of group {{ $labels.group }} are short of CPU"
          description: >-
            Workers can take over functions, but not SQL, caches or Durable Objects. If the workers have CPU to
            spare, more of them will not help: give the members more CPU.
      - alert: OramaAdmissionsRefused
        expr: >-
          max by (instance) (sum by (instance, job)
          (increase(orama_mesh_admissions_total{result=~"wrong_secret|refused|version|noise"}[10m]))) > 5
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/cluster.md#ports-and-firewall
          summary: "{{ $labels.instance }} is rejecting peer connections"
          description: >-
            A client connects to the mesh port without the cluster secret. It is either a node with a wrong
            secret, which that node's log also reports, or an unknown client.
      - alert: OramaForwardedLost
        expr: >-
          sum by (cluster_id) (rate(orama_forwarded_out_total{outcome="lost"}[10m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/scaling.md#node-crashes-and-retries
          summary: "Forwarded invocations are being lost"
          description: >-
            Callers do not learn the outcome of these invocations. A node or a connection between nodes fails
            repeatedly.

  - name: orama-storage
    rules:
      - alert: OramaSyncSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(orama_raft_log_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/sizing.md#machines
          summary: "Slow Raft log disk on {{ $labels.instance }}"
          description: >-
            Every write waits for a quorum to sync its log. At half a second per sync, leader elections start.
      - alert: OramaDiskLow
        expr: orama_disk_free_ratio < 0.25
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/disk.md#disk-usage-per-namespace
          summary: "The disk of {{ $labels.instance }} is three quarters full"
          description: >-
            Its bytes or its inodes are running out. File uploads stop when a tenth or less is left. Expand the
            disk, or find the largest tenants with `orama namespace usage`.
      - alert: OramaDiskFilling
        expr: >-
          orama_disk_free_bytes < 1024 * 1024 * 1024
          or max without (defect) (orama_cluster_replicas_unusable{defect="disk_full"}) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          runbook_url: docs/operations/disk.md#disk-full
          summary: "Low disk space on {{ $labels.instance }}"
          description: >-
            File uploads are rejected, or soon will be. Below 32 MiB all writes are rejected, except the
            deletion of a namespace. Expand the disk, or delete files and tables before then.
      - alert: OramaNoRoomToCatchUp
        expr: orama_cluster_space_needed_bytes > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/disk.md#a-member-without-room-to-catch-up
          summary: "{{ $labels.instance }} needs {{ $value | humanize1024 }}B of free disk space to catch up"
          description: >-
            Its groups tolerate one failure less, so do not stop another node. Expand its disk, or start it with
            an empty data directory.
      - alert: OramaMemberDiverged
        expr: >-
          max by (cluster_id) (orama_cluster_members_diverged * on (instance) group_left (cluster_id) orama:node) > 0
        labels: {severity: page}
        annotations:
          runbook_url: docs/operations/restored-machines.md#a-member-has-diverged
          summary: "A member has acknowledged changes that the rest of the cluster has lost"
          description: >-
            The other members were restored from older copies. Do not empty the data directory of the member that
            has stopped: it may have the only copy. `orama cluster status` names it.
      - alert: OramaNodeFault
        expr: orama_cluster_node_fault == 1
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: docs/operations/impaired-nodes.md#faults
          summary: "{{ $labels.instance }} has a fault: {{ $labels.cause }}"
          description: >-
            The node responds, but cannot do its work. `orama cluster status` describes the fault, and says whether
            the other members have taken over.
      - alert: OramaCommitSlow
        expr: >-
          histogram_quantile(0.99, sum by (cluster_id, group, le) (rate(orama_raft_commit_seconds_bucket[5m])
          * on (instance) group_left (cluster_id) orama:node)) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/cluster.md#replication-and-quorum
          summary: "High commit latency in group {{ $labels.group }}"
          description: >-
            Check the Raft log sync latency and the mesh round-trip time of the consensus lane.
      - alert: OramaBlobCorrupt
        expr: increase(orama_blob_corrupt_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/disk.md#data-corruption
          summary: "Corrupt module on {{ $labels.instance }}"
          description: >-
            The module was quarantined and is fetched again from another node. Replace a disk that corrupts
            files.
      - alert: OramaJournalDrops
        expr: rate(orama_journal_dropped_total[10m]) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/disk.md#disk-full
          summary: "{{ $labels.instance }} is dropping invocation logs"
          description: >-
            The disk is full or cannot keep up with the invocations. Only log history is lost.

  - name: orama-databases
    rules:
      - alert: OramaDatabaseDiffers
        expr: increase(orama_sql_divergences_total[1h]) > 0
        labels: {severity: page}
        annotations:
          runbook_url: docs/operations/disk.md#fenced-databases
          summary: "A database replica on {{ $labels.instance }} has diverged"
          description: >-
            The replica was fenced, serves no more requests and is rebuilt automatically. Replication is
            deterministic, so the cause is silent disk corruption, an outside write to the file, or a bug.
            Keep the node's log.
      - alert: OramaDatabaseFenced
        expr: max without (defect) (orama_cluster_replicas_unusable{defect="fenced"}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/disk.md#fenced-databases
          summary: "{{ $labels.instance }} cannot rebuild a fenced database"
          description: >-
            The other replicas serve the database. The node's log gives the reason, most likely a full disk or
            no reachable replica. Meanwhile the node postpones the group's snapshots
            (orama_sql_snapshots_put_off_seconds), and its Raft log grows.
      - alert: OramaDatabaseDamaged
        expr: increase(orama_sql_fenced_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/disk.md#fenced-databases
          summary: "{{ $labels.instance }} fenced a database"
          description: >-
            The replica is rebuilt automatically. Unless OramaDatabaseDiffers fires too, its file was corrupt
            or missing, so check the disk.
      - alert: OramaDatabaseCheckFailed
        expr: orama_sql_damaged > 0 or increase(orama_sql_damage_found_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/disk.md#damaged-pages
          summary: "A database on {{ $labels.instance }} failed its integrity check"
          description: >-
            Check the disk. The node rebuilds the database if an intact copy exists. If `orama cluster status`
            keeps naming it, there is none, and its backups fail: restore the namespace from an earlier backup.
      - alert: OramaDatabaseLogLong
        expr: orama_sql_log_bytes > 1073741824
        for: 30m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/disk.md#disk-space
          summary: "Large write-ahead logs on {{ $labels.instance }}"
          description: >-
            More than 1 GiB cannot be checkpointed, because reads overlap continuously or writes outpace the
            disk. The node's log names the database. Watch the free disk space.
      - alert: OramaDatabaseFloorSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(orama_sql_harden_seconds_bucket[15m]))) > 2
        for: 15m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/sizing.md#machines
          summary: "Slow database checkpoints on {{ $labels.instance }}"
          description: >-
            Syncing the database files takes seconds, and commits on the same disk wait for it.
      - alert: OramaDatabaseWritesUnknown
        expr: >-
          sum by (cluster_id) (rate(orama_sql_transactions_total{result="unknown"}[10m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/network-faults.md#what-happens-in-each-fault
          summary: "Database writes end with an unknown outcome"
          description: >-
            Leaders change or connections between nodes drop repeatedly. Check the leader elections and the
            mesh on the cluster dashboard.
      - alert: OramaDatabaseWritesSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(orama_sql_write_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/database.md#find-slow-queries
          summary: "High database write latency on {{ $labels.instance }}"
          description: >-
            Check the Raft commit latency. If it is low, the time is spent applying transactions, and some
            namespace runs expensive statements.
      - alert: OramaDatabaseReadsWait
        expr: orama_sql_reads_waiting > 10
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/database.md#find-slow-queries
          summary: "Database reads are queueing on {{ $labels.instance }}"
          description: >-
            Too many slow reads run at once. Each may take up to 10 s.

  - name: orama-invocations
    rules:
      - record: orama:http_requests:rate5m
        expr: >-
          sum by (cluster_id, status) (rate(orama_http_requests_total{route!~".*/health"}[5m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate)
      - record: orama:http_platform_failures:rate5m
        expr: >-
          sum by (cluster_id) (rate(orama_http_platform_failures_total[5m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate)
      - alert: OramaRequestsFailing
        expr: >-
          (orama:http_platform_failures:rate5m > 0.1)
          / sum by (cluster_id) (orama:http_requests:rate5m{status!="429"}) > 0.05
        for: 5m
        labels: {severity: page}
        annotations:
          runbook_url: docs/operations/monitoring.md#failing-requests
          summary: "The platform fails {{ $value | humanizePercentage }} of the requests"
          description: >-
            Clients get 500 or 503, and no function is the cause. `orama cluster status` shows a lost quorum or a
            faulty node, and the cluster dashboard shows an overload.
      - alert: OramaRefusing
        expr: >-
          max by (instance) (sum by (instance, job)
          (rate(orama_invocations_refused_total[5m]))) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/scaling.md#scaling-metrics
          summary: "{{ $labels.instance }} is rejecting invocations"
          description: >-
            A namespace is over its limits, or no node has capacity. Compare the running and queued
            invocations of all nodes.
      - alert: OramaMemoryShort
        expr: >-
          max by (instance) (sum by (instance, job)
          (rate(orama_memory_refused_total[10m]))) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/reference/memory.md#out-of-memory
          summary: "{{ $labels.instance }} is out of memory for functions"
          description: >-
            Invocations are rejected or aborted for lack of memory. If `orama_memory_reserved_bytes` is near
            `orama_memory_budget_bytes`, add memory or a node. Otherwise one namespace has reached its share.
      - alert: OramaMetadataNearLimit
        expr: orama_metadata_bytes / orama_metadata_limit_bytes > 0.8
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/reference/memory.md#metadata
          summary: "The metadata has {{ $value | humanizePercentage }} of its limit on {{ $labels.instance }}"
          description: >-
            Deploys and new secrets of the largest namespaces are rejected first. Delete old versions, or give the
            nodes more memory.
      - alert: OramaFunctionErrors
        expr: >-
          (sum by (cluster_id, function) (rate(orama_function_seconds_count{status="failed"}[10m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate) > 0.01)
          / sum by (cluster_id, function) (rate(orama_function_seconds_count[10m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate) > 0.05
        for: 15m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/logs.md#search-logs
          summary: "{{ $value | humanizePercentage }} of the invocations of {{ $labels.function }} fail"
          description: >-
            `orama function logs NAME` shows the errors. If they began with a deploy, roll the function back.
      - alert: OramaFunction5xx
        expr: >-
          (sum by (cluster_id, function) (rate(orama_function_responses_total{class="5xx"}[5m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate) > 0.02)
          / sum by (cluster_id, function) (rate(orama_function_responses_total[5m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate) > 0.05
        for: 15m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/logs.md#http-requests-and-error-rates
          summary: "{{ $value | humanizePercentage }} of the responses of {{ $labels.function }} are 5xx"
          description: >-
            `orama logs --status 5xx` shows the requests. If they began with a deploy, roll the function back.

  # `tenant` tells these alerts apart if `namespace` is replaced, as by the chart's `metrics.rules.alertLabels`.
  # Only members are queried, because all nodes report the same limits and usage.
  - name: orama-tenants
    rules:
      - record: orama:member
        expr: group by (cluster_id, instance) (orama_cluster_members)
      - alert: OramaTenantNearLimit
        expr: >-
          max by (cluster_id, namespace, limit) (orama_namespace_limit_used / orama_namespace_limit
          * on (instance) group_left (cluster_id) orama:member) > 0.8
        for: 15m
        labels: {severity: ticket, tenant: "{{ $labels.namespace }}"}
        annotations:
          runbook_url: docs/operations/tenants.md#limit-a-namespace
          summary: "{{ $labels.namespace }} uses {{ $value | humanizePercentage }} of its {{ $labels.limit }} limit"
          description: >-
            Above the limit, requests get 429 and events wait. Check the tenants dashboard, and raise the limit
            with `orama namespace limits` if the load is legitimate.
      - alert: OramaTenantStorageNearLimit
        expr: >-
          max by (cluster_id, namespace, kind) (orama_namespace_storage_ratio
          * on (instance) group_left (cluster_id) orama:member) > 0.9
        for: 15m
        labels: {severity: ticket, tenant: "{{ $labels.namespace }}"}
        annotations:
          runbook_url: docs/operations/tenants.md#size-limits
          summary: "{{ $labels.namespace }} uses {{ $value | humanizePercentage }} of its {{ $labels.kind }} storage"
          description: >-
            At the limit, writes that need more space are rejected. Ask the tenant to delete data, or raise the
            limit with `orama namespace limits`, or else --database-max-bytes or --storage-max-bytes.
      # The outbox is replicated, so it is one series for the cluster. Each node has its own buffer.
      - alert: OramaAuditBacklog
        expr: >-
          max by (cluster_id) (orama_audit_outbox_records * on (instance) group_left (cluster_id) orama:member) > 100
          or max by (cluster_id, instance) (orama_audit_buffered_records
          * on (instance) group_left (cluster_id) orama:node) > 100
        for: 15m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/audit-log.md#crashes-and-outages
          summary: "{{ $value }} audit records wait to be stored"
          description: >-
            The platform's database cannot be written, or an upgrade is unfinished. Check `orama cluster status`
            and the nodes' logs. A tenant with 1,000 waiting changes gets 503 for further ones.

  - name: orama-events
    rules:
      - alert: OramaEventsLate
        expr: orama_events_oldest_seconds > 300
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/scaling.md#events
          summary: "Events are delayed by minutes on {{ $labels.instance }}"
          description: >-
            Functions cannot keep up with their events, or their modules cannot be loaded. Check the results
            on the events dashboard. If a database is unreachable, the node's log names it.
      - alert: OramaDeadLetters
        expr: >-
          sum by (cluster_id) (increase(orama_events_total{result="dead"}[15m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate) > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/triggers.md#dead-letters
          summary: "Events failed and became dead letters"
          description: >-
            `orama function triggers list NAME` shows the last error, and `orama function dead-letters list
            NAME` lists the dead letters. You can redeliver them to the function.
      - alert: OramaEventQueueFilling
        expr: >-
          max by (cluster_id, namespace, function) (orama_event_queue_usage_ratio{kind="events"}
          * on (instance) group_left (cluster_id) orama:member) > 0.5
        labels: {severity: ticket, tenant: "{{ $labels.namespace }}"}
        annotations:
          runbook_url: docs/guides/triggers.md#pause-and-resume-event-delivery
          summary: "The queue of {{ $labels.namespace }}/{{ $labels.function }} is {{ $value | humanizePercentage }} full"
          description: >-
            At the limit, publishers to its topics get 429. Enable or repair the function, or discard its events with
            `orama function disable {{ $labels.function }} --discard`.
      - alert: OramaDeadLettersFilling
        expr: >-
          max by (cluster_id, namespace, function) (orama_event_queue_usage_ratio{kind="dead_letters"}
          * on (instance) group_left (cluster_id) orama:member) > 0.5
        labels: {severity: ticket, tenant: "{{ $labels.namespace }}"}
        annotations:
          runbook_url: docs/guides/triggers.md#dead-letters
          summary: "The dead letters of {{ $labels.namespace }}/{{ $labels.function }} near their limit"
          description: >-
            At the limit, the oldest are deleted. Retry or discard them with `orama function dead-letters`.
      - alert: OramaEventsRefused
        expr: >-
          sum by (cluster_id) (increase(orama_events_refused_total[5m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/triggers.md#pause-and-resume-event-delivery
          summary: "Messages are rejected because an event queue is full"
          description: >-
            A function has reached its limit of queued events. OramaEventQueueFilling names it.
      - alert: OramaDeadLettersDropped
        expr: >-
          sum by (cluster_id) (increase(orama_dead_letters_dropped_total[15m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate) > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/triggers.md#dead-letters
          summary: "Dead letters are deleted because their storage is full"
          description: >-
            The node's log names the function. Use `orama function dead-letters` to list, redeliver or discard
            the remaining dead letters.

  - name: orama-messages
    rules:
      - alert: OramaMessagesLost
        expr: >-
          max by (instance) (sum by (instance, job)
          (rate(orama_pubsub_dropped_total{reason="lost"}[10m]))) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/pubsub.md#delivery-guarantees-and-ordering
          summary: "Subscribers on {{ $labels.instance }} are missing pub/sub messages"
          description: >-
            The messages were lost between nodes, and the publishing node no longer had them. Connections
            drop, or the publish rate exceeds the network capacity.

  - name: orama-shared
    rules:
      - alert: OramaCacheCopiesMissing
        expr: orama_live_copies_missing > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/cache.md#consistency-and-durability
          summary: "Caches led by {{ $labels.instance }} are under-replicated"
          description: >-
            Another node failure may empty these caches. `orama cluster status` names the unreachable nodes.
      - alert: OramaCacheLost
        expr: >-
          sum by (cluster_id) (increase(orama_live_lost_total[15m])
          * on (instance) group_left (cluster_id) orama:node unless on (instance, job) orama:duplicate) > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/cache.md#consistency-and-durability
          summary: "Cache contents were lost"
          description: >-
            All nodes that held a replica failed or restarted at the same time.
      - alert: OramaFileCopiesMissing
        expr: orama_files_copies_missing > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/file-storage.md#replication-and-durability
          summary: "Stored files are under-replicated"
          description: >-
            The log of {{ $labels.instance }} gives the reason: a full disk or unreachable nodes.
      - alert: OramaFilesLost
        expr: orama_files_lost > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/disk.md#lost-files
          summary: "Stored files are lost"
          description: >-
            No member has an intact copy. `orama cluster status` names their namespaces. Upload the files
            again, or delete them.
      - alert: OramaWebSocketsRefused
        expr: >-
          max by (instance) (sum by (instance, job)
          (increase(orama_websockets_refused_total{limit="node"}[15m]) + increase(orama_websocket_instances_refused_total{limit="node"}[15m]))) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/guides/concurrency.md#idle-connections
          summary: "{{ $labels.instance }} has reached its WebSocket limit"
          description: >-
            Clients are told to retry. Add nodes or raise --max-connections. For persistent WebSocket
            functions, which have one instance per client, raise --max-running.
      - alert: OramaIdleConnectionsRefused
        expr: increase(orama_runtime_waiting_memory_refused_total[15m]) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/reference/memory.md#waiting-instances
          summary: "{{ $labels.instance }} has no memory for more streams and sockets"
          description: >-
            The idle connections of a namespace have used up their share. Add nodes or memory.

  - name: orama-durable-objects
    rules:
      - alert: OramaObjectResets
        expr: >-
          sum by (cluster_id) (rate(orama_durable_object_stops_total{reason=~"failed|storage|alarm_timeout|socket_timeout"}[5m])
          unless on (instance, job) orama:duplicate) > 0.05
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/durable-objects.md#monitoring
          summary: "Durable Objects keep being reset"
          description: >-
            They crash, time out or cannot commit. The logs of their functions have the reason.
      - alert: OramaObjectAlarmsLate
        expr: >-
          histogram_quantile(0.9, sum by (cluster_id, le) (rate(orama_durable_object_alarm_delay_seconds_bucket[5m]))) > 30
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/durable-objects.md#monitoring
          summary: "A tenth of the alarms of Durable Objects start more than 30 s late"
          description: >-
            Check the CPU and memory of the replicas, and the limits of the namespaces.
      - alert: OramaObjectAlarmsWaiting
        expr: >-
          sum by (cluster_id) (rate(orama_durable_object_alarms_unstarted_total[5m])
          unless on (instance, job) orama:duplicate) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/durable-objects.md#failed-alarms
          summary: "Alarms of Durable Objects wait for a working release"
          description: >-
            A class has no alarm handler, or its constructor fails. Fix the function, or roll it back.
      - alert: OramaObjectAlarmsExhausted
        expr: >-
          sum by (cluster_id) (increase(orama_durable_object_alarms_abandoned_total[1h])
          unless on (instance, job) orama:duplicate) > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/durable-objects.md#failed-alarms
          summary: "Alarms of Durable Objects have failed their last retry"
          description: >-
            Fix the cause, and run `orama durable-object retry-alarm` within 14 days.
      - alert: OramaObjectsOverloaded
        expr: >-
          sum by (cluster_id) (rate(orama_durable_object_overloads_total[5m])
          unless on (instance, job) orama:duplicate) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/durable-objects.md#monitoring
          summary: "Calls to Durable Objects are rejected"
          description: >-
            A queue is full, or a replica lacks memory or instances. The dashboard shows which.
      - alert: OramaObjectStorageNearLimit
        expr: >-
          max by (cluster_id, namespace) (orama_durable_object_storage_ratio) > 0.85
        for: 5m
        labels: {severity: ticket, tenant: "{{ $labels.namespace }}"}
        annotations:
          runbook_url: docs/operations/tenants.md#size-limits
          summary: "The Durable Objects of {{ $labels.namespace }} use over 85% of their room"
          description: >-
            Delete data, or raise the namespace's limit with `orama namespace limits`.

  - name: orama-tls
    rules:
      # A node without TLS reports 0.
      - alert: OramaCertificateExpiring
        expr: (orama_tls_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 15m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/tls.md#renewal
          summary: "The TLS certificate of {{ $labels.instance }} expires within 14 days, or has expired"
          description: >-
            Renew the files of --tls-cert and --tls-key. If they are new, the node's log says why it rejects them.

  - name: orama-backups
    rules:
      # Assumes nightly backups. A cluster without any backup reports -1.
      - alert: OramaBackupOld
        expr: min by (cluster_id) (orama_backup_age_seconds >= 0) > 26 * 3600
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/backup.md#monitoring-backups
          summary: "The last complete backup is {{ $value | humanizeDuration }} old"
          description: >-
            Later backups did not run, or were partial. Check the output of `orama backup`.
      # The range keeps a restart from resetting the wait.
      - alert: OramaBackupMissing
        expr: max by (cluster_id) (max_over_time(orama_backup_age_seconds{cluster_id!=""}[1h])) < 0
        for: 26h
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/operations/backup.md#monitoring-backups
          summary: "No backup of the cluster has succeeded yet"
          description: >-
            Schedule `orama backup` for all namespaces, or check the output of its job.
