{{- /* Pods that run commands of the command line against the cluster: the test, backups and the restore. */}}

{{- /* Their labels are not those that the Services select. */}}
{{- define "orama.commandLabels" -}}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- /* The spec of such a pod. `steps` has the name and the arguments of each command. They run one after the other, as
the image has no shell. With `withBackup` they get the backup's keys, and its volume if it has one. */}}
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
  {{- end }}
containers:
  {{- include "orama.commandContainer" (merge (dict "step" (last .steps)) .) | nindent 2 }}
{{- if .withBackup }}
volumes:
  # A restore decrypts one database at a time into it.
  - name: temporary
    emptyDir: {}
  {{- with .Values.backup.existingClaim }}
  - name: backup
    persistentVolumeClaim:
      claimName: {{ . | quote }}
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
      value: http://{{ include "orama.fullname" . }}:{{ .Values.service.port }}
    - name: ORAMA_ADMIN_TOKEN
      valueFrom:
        secretKeyRef:
          name: {{ include "orama.secretName" . | quote }}
          key: admin-token
  {{- if .withBackup }}
  envFrom:
    - secretRef:
        name: {{ .Values.backup.existingSecret | quote }}
  {{- with .Values.backup.resources }}
  resources:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  volumeMounts:
    - name: temporary
      mountPath: /tmp
    {{- if .Values.backup.existingClaim }}
    - name: backup
      mountPath: /backup
    {{- end }}
  {{- end }}
  securityContext:
    {{- toYaml .Values.securityContext | nindent 4 }}
{{- end -}}
