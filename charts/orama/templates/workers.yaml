{{- if .Values.workers.enabled }}
{{- if not .Values.cluster.enabled }}
{{- fail "workers.enabled needs cluster.enabled: a worker must join a cluster" }}
{{- end }}
{{- $name := printf "%s-workers" (include "orama.fullname" .) }}
{{- $scaling := .Values.workers.autoscaling }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- include "orama.labels" . | nindent 4 }}
    {{- include "orama.workerLabel" . | nindent 4 }}
spec:
  {{- if not (or $scaling.enabled (kindIs "invalid" .Values.workers.replicas)) }}
  replicas: {{ .Values.workers.replicas }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "orama.selectorLabels" . | nindent 6 }}
      {{- include "orama.workerLabel" . | nindent 6 }}
  strategy:
    rollingUpdate:
      maxUnavailable: 0
  template:
    {{- include "orama.pod" (merge (dict "worker" true) .) | nindent 4 }}
{{- if $scaling.enabled }}
{{- if not (or $scaling.cpuPercent $scaling.memoryPercent $scaling.waitingCalls $scaling.saturationPercent $scaling.extraMetrics) }}
{{- fail "workers.autoscaling has no metric, so Kubernetes would scale at 80 % CPU: set one, or set enabled: false" }}
{{- end }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  labels:
    {{- include "orama.labels" . | nindent 4 }}
    {{- include "orama.workerLabel" . | nindent 4 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ $name }}
  minReplicas: {{ $scaling.minReplicas }}
  maxReplicas: {{ $scaling.maxReplicas }}
  metrics:
    {{- range $resource, $percent := dict "cpu" $scaling.cpuPercent "memory" $scaling.memoryPercent }}
    {{- if $percent }}
    # The pod as a whole has no utilization if a sidecar lacks a request.
    - type: ContainerResource
      containerResource:
        name: {{ $resource }}
        container: orama
        target:
          type: Utilization
          averageUtilization: {{ $percent }}
    {{- end }}
    {{- end }}
    {{- with $scaling.waitingCalls }}
    - type: Pods
      pods:
        metric:
          name: orama_invocations_queued
        target:
          type: AverageValue
          averageValue: {{ int . | quote }}
    {{- end }}
    {{- with $scaling.saturationPercent }}
    - type: Pods
      pods:
        metric:
          name: orama_saturation_ratio
        target:
          type: AverageValue
          averageValue: {{ mul . 10 }}m
    {{- end }}
    {{- with $scaling.extraMetrics }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with $scaling.behavior }}
  behavior:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
