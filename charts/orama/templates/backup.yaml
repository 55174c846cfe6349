{{- $name := include "orama.fullname" . }}
{{- $backup := .Values.backup }}
{{- if or $backup.enabled .Values.restore.enabled }}
{{- if eq (empty $backup.bucket) (empty $backup.existingClaim) }}
{{- fail "backups need one place: either backup.bucket (s3://BUCKET/PREFIX) or backup.existingClaim" }}
{{- end }}
{{- if not $backup.existingSecret }}
{{- fail "backups need backup.existingSecret, a Secret with ORAMA_BACKUP_KEY. The chart makes no such key: it must outlast this cluster" }}
{{- end }}
{{- end }}
{{- if and $backup.enabled .Values.restore.enabled }}
{{- fail "restore.enabled and backup.enabled exclude each other, or the newest backup could be one of a cluster that is still empty. Restore first, then turn restore off and backup on" }}
{{- end }}
{{- /* Below the volume's root, which may have files of its file system. */}}
{{- $place := $backup.bucket | default "/backup/orama" }}
{{- if $backup.enabled }}
{{- $steps := list (list "backup" "backup" $place) (list "prune" "backup" "prune" $place "--keep" (int $backup.keep | toString)) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels:
    {{- include "orama.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  timeZone: {{ $backup.timeZone | quote }}
  # A bucket has no lock.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # Each attempt goes on with what the one before has written.
      backoffLimit: 3
      template:
        metadata:
          labels:
            {{- include "orama.commandLabels" . | nindent 12 }}
        spec:
          {{- include "orama.commandPod" (merge (dict "steps" $steps "withBackup" true) .) | nindent 10 }}
{{- end }}
{{- if .Values.restore.enabled }}
{{- $restore := list "restore" "restore" $place }}
{{- with .Values.restore.from }}
{{- $restore = concat $restore (list "--from" .) }}
{{- end }}
{{- $steps := list (list "wait" "cluster" "status" "--wait=30m") $restore }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  labels:
    {{- include "orama.labels" . | nindent 4 }}
  annotations:
    # Never at an upgrade, which would bring back namespaces that were deleted since.
    helm.sh/hook: post-install
spec:
  backoffLimit: 3
  template:
    metadata:
      labels:
        {{- include "orama.commandLabels" . | nindent 8 }}
    spec:
      {{- include "orama.commandPod" (merge (dict "steps" $steps "withBackup" true) .) | nindent 6 }}
{{- end }}
