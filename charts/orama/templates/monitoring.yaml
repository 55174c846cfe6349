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
      {{- with include "orama.metricsSecret" . }}
      authorization:
        credentials:
          name: {{ . | quote }}
          key: token
      {{- end }}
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
  {{- $rules := .Files.Get "files/rules.yaml" | replace "> 26 * 3600" (printf "> %d * 3600" $hours) }}
  {{- if .Values.service.workersOnly }}
  {{- $members := printf `namespace=%q,pod=~"%s-[0-9]+"` .Release.Namespace $name }}
  {{- $group := .Files.Get "files/workers-only-rules.yaml" | replace "MEMBERS" $members | fromYaml }}
  {{- $rules = printf "%s\n  - %s" $rules (toYaml $group | indent 4 | trim) }}
  {{- end }}
  {{- with .Values.metrics.rules.docsUrl }}
  {{- $rules = replace "runbook_url: docs/" (printf "runbook_url: %s/" (trimSuffix "/" .)) $rules }}
  {{- end }}
  {{- $spec := $rules | replace "for: 26h" (printf "for: %dh" $hours) | fromYaml }}
  {{- range $label, $value := .Values.metrics.rules.alertLabels }}
  {{- range $group := $spec.groups }}
  {{- range $rule := $group.rules }}
  {{- if $rule.alert }}
  {{- if hasKey $rule.labels $label }}
  {{- fail (printf "metrics.rules.alertLabels cannot set %s, which the alerts have themselves" $label) }}
  {{- end }}
  {{- $_ := set $rule.labels $label $value }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- toYaml $spec | nindent 2 }}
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
  {{- /* Grafana's sidecar writes the files of all ConfigMaps into one directory. */}}
  orama-{{ base $path }}: |
    {{- $.Files.Get $path | nindent 4 }}
{{- end }}
{{- end }}
