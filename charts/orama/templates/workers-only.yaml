{{- /* What else is needed when the Service selects only workers. */}}
{{- if .Values.service.workersOnly }}
{{- $name := include "orama.fullname" . }}
{{- $workers := .Values.workers }}
{{- if not $workers.enabled }}
{{- fail "service.workersOnly needs workers.enabled: the Service would have no endpoints" }}
{{- end }}
{{- $setting := $workers.autoscaling.enabled | ternary "workers.autoscaling.minReplicas" "workers.replicas" }}
{{- $minimum := $workers.autoscaling.enabled | ternary $workers.autoscaling.minReplicas $workers.replicas }}
{{- if and (not (kindIs "invalid" $minimum)) (lt (int $minimum) 2) }}
{{- fail (printf "service.workersOnly needs at least 2 workers, so that losing one leaves the Service an endpoint: %s is %d" $setting (int $minimum)) }}
{{- end }}
{{- $selector := dig "spec" "selector" dict (lookup "v1" "Service" .Release.Namespace $name) }}
{{- if and $selector (not (hasKey $selector "app.kubernetes.io/component")) }}
{{- if not (dig "status" "readyReplicas" 0 (lookup "apps/v1" "Deployment" .Release.Namespace (printf "%s-workers" $name))) }}
{{- fail "service.workersOnly would leave the Service without endpoints, because no worker is ready. Upgrade with workers.enabled first, and wait for the workers" }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "orama.adminService" . | quote }}
  labels:
    {{- include "orama.labels" . | nindent 4 }}
spec:
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  selector:
    {{- include "orama.selectorLabels" . | nindent 4 }}
    {{- include "orama.memberLabel" . | nindent 4 }}
  ports:
    - name: http
      port: {{ .Values.service.port }}
      targetPort: http
      protocol: TCP
      {{- if (.Values.tls).existingSecret }}
      appProtocol: https
      {{- end }}
{{- if .Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-workers
  labels:
    {{- include "orama.labels" . | nindent 4 }}
    {{- include "orama.workerLabel" . | nindent 4 }}
spec:
  # Kubernetes rounds this up, so the last worker stays too.
  minAvailable: 50%
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    {{- include "orama.alike" (merge (dict "worker" true) .) | nindent 4 }}
{{- end }}
{{- end }}
