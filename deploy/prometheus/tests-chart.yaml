# Tests the rules as the chart renders them with `metrics.rules.alertLabels: {namespace: apps}`. deploy/lint-chart.sh
# writes rendered.yaml beside a copy of this file.

rule_files: [rendered.yaml]

tests:
  # shop is at the node's limit. blog's own limit is above that, since the node's was lowered. wiki has room.
  - name: two full tenants and a lost member reach the release's namespace
    interval: 1m
    input_series:
      - {series: 'orama_cluster_members{instance="1",cluster_id="a",state="active"}', values: 2x30}
      - {series: 'orama_namespace_storage_bytes{instance="1",namespace="shop",kind="database"}', values: 1000x30}
      - {series: 'orama_namespace_storage_bytes{instance="1",namespace="blog",kind="database"}', values: 990x30}
      - {series: 'orama_namespace_storage_bytes{instance="1",namespace="wiki",kind="database"}', values: 500x30}
      - {series: 'orama_namespace_storage_limit_bytes{instance="1",namespace="shop",kind="database"}', values: 1000x30}
      - {series: 'orama_namespace_storage_limit_bytes{instance="1",namespace="blog",kind="database"}', values: 1000x30}
      - {series: 'orama_namespace_storage_limit_bytes{instance="1",namespace="wiki",kind="database"}', values: 1000x30}
      - {series: 'orama_namespace_limit{instance="1",namespace="blog",limit="database_bytes"}', values: 5000x30}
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
