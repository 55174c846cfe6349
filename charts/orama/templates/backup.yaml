{{- $name := include "orama.fullname" . }}
{{- $backup := .Values.backup }}
{{- if or $backup.enabled .Values.restore.enabled }}
{{- if eq (empty $backup.bucket) (empty $backup.existingClaim) }}
{{- fail "backups need exactly one location: set either backup.bucket (s3://BUCKET/PREFIX) or backup.existingClaim" }}
{{- end }}
{{- if not $backup.existingSecret }}
{{- fail "backups need backup.existingSecret, a Secret with ORAMA_BACKUP_KEY. The chart does not generate this key, because it must survive the loss of this cluster" }}
{{- end }}
{{- end }}
{{- if and $backup.enabled .Values.restore.enabled }}
{{- fail "restore.enabled and backup.enabled are mutually exclusive, because a backup of the still empty cluster could become the newest backup. Restore first, then turn restore off and backup on" }}
{{- end }}
{{- /* A subdirectory, because the volume's root may contain files of the file system. */}}
{{- $place := $backup.bucket | default "/backup/orama" }}
{{- if $backup.enabled }}
{{- $step := list "backup" "backup" $place "--keep" (int $backup.keep | toString) }}
{{- with $backup.keepDaily }}
{{- $step = concat $step (list "--keep-daily" (int . | toString)) }}
{{- end }}
{{- $steps := list $step }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels:
    {{- include "orama.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  timeZone: {{ $backup.timeZone | quote }}
  # Buckets are not locked, so backups must not overlap.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # Each attempt reuses the data that the previous attempt wrote.
      backoffLimit: 3
      {{- include "orama.partialSuccessPolicy" . | nindent 6 }}
      template:
        {{- include "orama.backupPod" (merge (dict "steps" $steps "tokenSecret" $backup.tokenSecret) .) | nindent 8 }}
{{- end }}
{{- if .Values.restore.enabled }}
{{- $restore := list "restore" "restore" $place }}
{{- with .Values.restore.from }}
{{- $restore = concat $restore (list "--from" .) }}
{{- end }}
{{- if .Values.restore.newKeys }}
{{- $restore = append $restore "--new-keys" }}
{{- end }}
{{- $steps := list (list "wait" "cluster" "status" "--wait=30m") $restore }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  labels:
    {{- include "orama.labels" . | nindent 4 }}
  annotations:
    # Not on upgrade, which would bring back namespaces that were deleted since the backup.
    helm.sh/hook: post-install
    # Argo CD applies this hook on every sync, and by default deletes the previous Job first. With this policy a
    # completed Job stays, so it does not run again.
    argocd.argoproj.io/hook-delete-policy: HookFailed
spec:
  backoffLimit: 3
  {{- include "orama.partialSuccessPolicy" . | nindent 2 }}
  template:
    {{- include "orama.backupPod" (merge (dict "steps" $steps) .) | nindent 4 }}
{{- end }}
