# The chart adds this group with service.workersOnly, and replaces MEMBERS with a selector for the release's members.

name: orama-workers
rules:
  - alert: OramaNoWorkers
    expr: >-
      max by (cluster_id) (orama_cluster_workers{MEMBERS}
      * on (instance) group_left (cluster_id) orama:node) == 0
    for: 30s
    labels: {severity: page}
    annotations:
      runbook_url: docs/operations/kubernetes.md#sending-traffic-only-to-workers
      summary: "The cluster has no worker, so clients get no response"
      description: >-
        Look at the events of the workers' Deployment. If no worker can start, upgrade with
        service.workersOnly=false.
