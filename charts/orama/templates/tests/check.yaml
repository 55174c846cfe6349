{{- $name := include "orama.fullname" . }}
{{- $status := list "status" "cluster" "status" "--wait" }}
{{- $each := printf "%s://{name}.%s-headless.%s.svc.%s:6001" (include "orama.scheme" .) $name .Release.Namespace .Values.cluster.domain }}
{{- $check := list "check" "cluster" "check" "--through" $each }}
{{- if (.Values.tls).apiUrl }}
{{- $check = list "check" "cluster" "check" }}
{{- end }}
# `helm test` checks that every group has a leader, and that an invocation, a database write, a message and a
# WebSocket work through each member.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels:
    {{- include "orama.commandLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "orama.commandPod" (merge (dict "steps" (list $status $check)) .) | nindent 2 }}
