{{- /* Helm creates these Secrets once, as hooks. A revision that held their values would bring them back in a rollback. */}}
{{- define "orama.createdOnce" -}}
helm.sh/hook: pre-install,pre-upgrade
# Without a policy, Helm would replace a Secret of this name.
helm.sh/hook-delete-policy: never
{{- end }}
{{- $name := include "orama.secretName" . }}
{{- if not .Values.secrets.existingSecret }}
{{- $there := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- $isComplete := and (hasKey $there "master-key") (hasKey $there "admin-token") (hasKey $there "cluster-secret") }}
{{- if or (not $isComplete) (include "orama.hasOlderPods" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "orama.labels" . | nindent 4 }}
  annotations:
    # The volumes survive an uninstall, and are unusable without this key.
    helm.sh/resource-policy: keep
    {{- if not $there }}
    {{- include "orama.createdOnce" . | nindent 4 }}
    {{- end }}
type: Opaque
data:
  {{- /* The value of master-key is base64 text itself, so it is encoded twice here. */}}
  master-key: {{ index $there "master-key" | default (randBytes 32 | b64enc) }}
  admin-token: {{ index $there "admin-token" | default (randAlphaNum 48 | b64enc) }}
  {{- /* Generated for a standalone node too, so that it can become a cluster later. */}}
  cluster-secret: {{ index $there "cluster-secret" | default (randAlphaNum 48 | b64enc) }}
{{- end }}
{{- $metrics := include "orama.metricsSecret" . }}
{{- if not (or .Values.metrics.existingSecret (lookup "v1" "Secret" .Release.Namespace $metrics)) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $metrics | quote }}
  labels:
    {{- include "orama.labels" . | nindent 4 }}
  annotations:
    {{- include "orama.createdOnce" . | nindent 4 }}
type: Opaque
data:
  token: {{ randAlphaNum 48 | b64enc }}
{{- end }}
{{- end }}
