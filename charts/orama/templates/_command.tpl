{{- /* Pods that run CLI commands against the cluster: the Helm test, backups and the restore. */}}

{{- /* These labels omit the name label, so that the Services do not select the pods. */}}
{{- define "orama.commandLabels" -}}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- /* The pod template of a backup or the restore. */}}
{{- define "orama.backupPod" -}}
metadata:
  labels:
    {{- merge (include "orama.commandLabels" . | fromYaml) (.Values.backup.podLabels | default dict) | toYaml | nindent 4 }}
  {{- with .Values.backup.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with include "orama.backupServiceAccountName" . }}
  serviceAccountName: {{ . | quote }}
  {{- end }}
  {{- include "orama.commandPod" (merge (dict "withBackup" true) .) | nindent 2 }}
{{- end -}}

{{- /* Exit code 9 is a partial success, which another attempt would only repeat, or hide. */}}
{{- define "orama.partialSuccessPolicy" -}}
podFailurePolicy:
  rules:
    - action: FailJob
      onExitCodes: {operator: In, values: [9]}
{{- end -}}

{{- /* The pod spec. `steps` lists the name and arguments of each command. Each step is a container of its own,
because the image has no shell. `withBackup` adds the backup's Secret, variables and volumes. `tokenSecret` names a
Secret whose token replaces the admin token. */}}
{{- define "orama.commandPod" -}}
restartPolicy: Never
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
initContainers:
  {{- range initial .steps }}
  {{- include "orama.commandContainer" (merge (dict "step" .) $) | nindent 2 }}
  {{- else }} []
  {{- end }}
containers:
  {{- include "orama.commandContainer" (merge (dict "step" (last .steps)) .) | nindent 2 }}
{{- if or .withBackup (.Values.tls).existingSecret }}
volumes:
{{- end }}
{{- with (.Values.tls).existingSecret }}
  # Only the CA, which a publicly trusted certificate does not need.
  - name: gateway-ca
    secret:
      secretName: {{ . | quote }}
      optional: true
      items:
        - key: ca.crt
          path: ca.crt
{{- end }}
{{- if .withBackup }}
  # A restore decrypts one database at a time into this volume.
  - name: temporary
    emptyDir: {}
  {{- with .Values.backup.existingClaim }}
  - name: backup
    persistentVolumeClaim:
      claimName: {{ . | quote }}
  {{- end }}
  {{- with .Values.backup.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "orama.commandContainer" -}}
- name: {{ first .step }}
  image: {{ include "orama.image" . | quote }}
  imagePullPolicy: {{ .Values.image.pullPolicy }}
  args: {{ rest .step | toJson }}
  env:
    - name: ORAMA_API_URL
      {{- $service := printf "%s://%s:%d" (include "orama.scheme" .) (include "orama.adminService" .) (int .Values.service.port) }}
      value: {{ (.Values.tls).apiUrl | default $service | quote }}
    {{- if (.Values.tls).existingSecret }}
    # Buckets still need the public CAs.
    - name: SSL_CERT_DIR
      value: /etc/orama/ca:/etc/ssl/certs
    {{- end }}
    - name: ORAMA_ADMIN_TOKEN
      valueFrom:
        secretKeyRef:
          name: {{ .tokenSecret | default (include "orama.secretName" .) | quote }}
          key: {{ empty .tokenSecret | ternary "admin-token" "ORAMA_ADMIN_TOKEN" }}
  {{- if .withBackup }}
    {{- with .Values.backup.extraEnv }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  envFrom:
    - secretRef:
        name: {{ .Values.backup.existingSecret | quote }}
  {{- end }}
  {{- with empty .withBackup | ternary (.Values.test).resources .Values.backup.resources }}
  resources:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if or .withBackup (.Values.tls).existingSecret }}
  volumeMounts:
  {{- end }}
  {{- if (.Values.tls).existingSecret }}
    - name: gateway-ca
      mountPath: /etc/orama/ca
      readOnly: true
  {{- end }}
  {{- if .withBackup }}
    - name: temporary
      mountPath: /tmp
    {{- if .Values.backup.existingClaim }}
    - name: backup
      mountPath: /backup
    {{- end }}
    {{- with .Values.backup.extraVolumeMounts }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
  securityContext:
    {{- toYaml .Values.securityContext | nindent 4 }}
{{- end -}}
