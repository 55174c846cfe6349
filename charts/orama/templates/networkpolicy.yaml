{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "orama.fullname" . | quote }}
  labels:
    {{- include "orama.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "orama.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: http
        {{- if include "orama.publicPort" . }}
        - port: http-public
        {{- end }}
    - ports:
        - port: metrics
      {{- with .Values.networkPolicy.metricsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if .Values.cluster.enabled }}
    # The mesh port is only for traffic between nodes.
    - ports:
        - port: mesh
      from:
        - podSelector:
            matchLabels:
              {{- include "orama.selectorLabels" . | nindent 14 }}
    {{- end }}
{{- end }}
