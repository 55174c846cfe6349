# When the alerts fire that speak of missing nodes: `promtool test rules tests.yaml`.

rule_files: [rules.yaml]
evaluation_interval: 15s

tests:
  # Two clusters in one Prometheus, found by annotation: no job is called orama. One pod of the
  # first is deleted after 2 minutes, both that are left after 10, and of neither is an `up` left.
  - interval: 15s
    input_series:
      - series: orama_cluster_members{job="pods",instance="10.0.0.1:9090",cluster_id="a",state="active"}
        values: 3x40 stale
      - series: orama_cluster_members{job="pods",instance="10.0.0.2:9090",cluster_id="a",state="active"}
        values: 2x40 stale
      - series: orama_cluster_members{job="pods",instance="10.0.0.2:9090",cluster_id="a",state="draining"}
        values: 1x40 stale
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
              summary: "Nodes of the cluster that do not answer: 1"
              description: >-
                `orama cluster status` names them. With three nodes the next loss stops all
                changes. After --replace-after their replicas move to other nodes, if there are any.
      - alertname: OramaLinksMissing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: ticket, job: pods, instance: "10.0.0.1:9090"}
            exp_annotations:
              summary: "10.0.0.1:9090 has no link to every other node"
              description: >-
                All nodes may be up and the network between some of them not. Links that
                end and come back show in orama_mesh_links_ended_total by reason.
      # The second cluster is younger, not behind.
      - alertname: OramaReplicaBehind
        eval_time: 8m
      - alertname: OramaDown
        eval_time: 8m
      - alertname: OramaDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: page, cluster_id: a}
            exp_annotations:
              summary: No node of the cluster answers
              description: It was stopped, or Prometheus does not reach it any more.

  # An even number of voters is told of one cluster although another has an odd one.
  - interval: 1m
    input_series:
      - series: orama_cluster_voters{instance="a"}
        values: 2x60
      - series: orama_cluster_voters{instance="b"}
        values: 3x60
    alert_rule_test:
      - alertname: OramaVotersEven
        eval_time: 20m
      - alertname: OramaVotersEven
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: The metadata has an even number of voters
              description: An even number survives no more than the next smaller odd one; add a node or let one leave.

  # A node without a replica knows no backup, and one that is behind an older one.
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
              summary: The last complete backup is 1d 2h 40m 0s old
              description: Later ones did not run, or failed for a namespace. The output of `orama backup` says why.
