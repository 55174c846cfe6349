{{- $name := include "orama.fullname" . }}
{{- if .Values.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "orama.labels" . | nindent 4 }}
    {{- with .Values.metrics.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "orama.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      # Keeps the label `namespace` of tenants' metrics, which the pod's namespace would replace.
      honorLabels: true
{{- end }}
{{- if .Values.metrics.rules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "orama.labels" . | nindent 4 }}
    {{- with .Values.metrics.rules.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $hours := int .Values.backup.alertAfterHours }}
  {{- .Files.Get "files/rules.yaml" | replace "> 26 * 3600" (printf "> %d * 3600" $hours) | nindent 2 }}
  {{- if .Values.backup.enabled }}
    # This rule is not in rules.yaml, because only the chart knows that backups are expected.
    - name: orama-first-backup
      rules:
        - alert: OramaBackupMissing
          expr: max by (cluster_id) (orama_backup_age_seconds{namespace={{ .Release.Namespace | quote }}}) < 0
          for: {{ $hours }}h
          labels: {severity: ticket}
          annotations:
            summary: No backup has succeeded yet
            description: Check the job logs of the CronJob {{ $name }}-backup.
  {{- end }}
{{- end }}
{{- if .Values.metrics.dashboards.enabled }}
{{- range $path, $_ := .Files.Glob "files/dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ printf "%s-%s" $name (base $path | trimSuffix ".json") }}
  labels:
    {{- include "orama.labels" $ | nindent 4 }}
    {{- with $.Values.metrics.dashboards.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  {{ base $path }}: |
    {{- $.Files.Get $path | nindent 4 }}
{{- end }}
{{- end }}
