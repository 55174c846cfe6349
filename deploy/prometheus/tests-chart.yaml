# Tests the rules as the chart renders them with `metrics.rules.alertLabels: {namespace: apps}` and
# `service.workersOnly`. deploy/lint-chart.sh writes rendered.yaml beside a copy of this file.

rule_files: [rendered.yaml]

tests:
  # shop is at the node's limit. blog's own limit is above that, since the node's was lowered. wiki has deleted rows, which
  # its file does not show.
  - name: two full tenants and a lost member reach the release's namespace
    interval: 1m
    input_series:
      - {series: 'orama_node_info{instance="1",cluster_id="a"}', values: 1x30}
      - {series: 'orama_cluster_members{instance="1",cluster_id="a",state="active"}', values: 2x30}
      - {series: 'orama_namespace_storage_ratio{instance="1",namespace="shop",kind="database"}', values: 1x30}
      - {series: 'orama_namespace_storage_ratio{instance="1",namespace="blog",kind="database"}', values: 0.99x30}
      - {series: 'orama_namespace_storage_ratio{instance="1",namespace="wiki",kind="database"}', values: 0.5x30}
      - {series: 'orama_namespace_limit{instance="1",namespace="shop",limit="requests"}', values: 10x30}
      - {series: 'orama_namespace_limit{instance="1",namespace="blog",limit="requests"}', values: 10x30}
      - {series: 'orama_namespace_limit_used{instance="1",namespace="shop",limit="requests"}', values: 10x30}
      - {series: 'orama_namespace_limit_used{instance="1",namespace="blog",limit="requests"}', values: 10x30}
      - {series: 'orama_durable_object_storage_ratio{instance="1",namespace="shop"}', values: 1x30}
      - {series: 'orama_durable_object_storage_ratio{instance="1",namespace="blog"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname, tenant) (ALERTS{alertstate="firing", namespace="apps"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OramaNodeDown"}', value: 1}
          - {labels: '{alertname="OramaTenantStorageNearLimit", tenant="shop"}', value: 1}
          - {labels: '{alertname="OramaTenantStorageNearLimit", tenant="blog"}', value: 1}
          - {labels: '{alertname="OramaTenantNearLimit", tenant="shop"}', value: 1}
          - {labels: '{alertname="OramaTenantNearLimit", tenant="blog"}', value: 1}
          - {labels: '{alertname="OramaObjectStorageNearLimit", tenant="shop"}', value: 1}
          - {labels: '{alertname="OramaObjectStorageNearLimit", tenant="blog"}', value: 1}
  - name: only this release pages when it has lost its workers
    interval: 1m
    input_series:
      - {series: 'orama_node_info{instance="1",cluster_id="a",name="test-orama-0"}', values: 1x10}
      - {series: 'orama_cluster_workers{instance="1",namespace="apps",pod="test-orama-0"}', values: 2x4 0x5}
      - {series: 'orama_node_info{instance="2",cluster_id="b",name="other-orama-0"}', values: 1x10}
      - {series: 'orama_cluster_workers{instance="2",namespace="apps",pod="other-orama-0"}', values: 0x10}
    promql_expr_test:
      - expr: count by (cluster_id) (ALERTS{alertname="OramaNoWorkers"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (cluster_id) (ALERTS{alertname="OramaNoWorkers", alertstate="firing", namespace="apps"})
        eval_time: 7m
        exp_samples:
          - {labels: '{cluster_id="a"}', value: 1}
