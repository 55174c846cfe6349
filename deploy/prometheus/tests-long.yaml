# Tests of alerts that wait for hours. They evaluate the rules less often than tests.yaml, to stay quick.

rule_files: [rules.yaml]
evaluation_interval: 5m

tests:
  # A cluster that was never backed up alerts, despite a restart. A node without a replica does not.
  - interval: 5m
    input_series:
      - series: orama_backup_age_seconds{cluster_id="never", instance="1"}
        values: -1x200 stale _ -1x130
      - series: orama_backup_age_seconds{cluster_id="a", instance="2"}
        values: 60x330
      - series: orama_backup_age_seconds{cluster_id="a", instance="3"}
        values: -1x330
    alert_rule_test:
      - alertname: OramaBackupMissing
        eval_time: 25h
      - alertname: OramaBackupMissing
        eval_time: 26h10m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster_id: never}
            exp_annotations:
              runbook_url: docs/operations/backup.md#monitoring-backups
              summary: "No backup of the cluster has succeeded yet"
              description: >-
                Schedule `orama backup` for all namespaces, or check the output of its job.
