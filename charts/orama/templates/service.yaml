{{- $annotations := deepCopy (.Values.service.annotations | default dict) }}
{{- if and (.Values.gke).enabled .Values.ingress.enabled }}
{{- $backend := dict "default" (include "orama.fullname" .) | toJson }}
{{- $annotations = merge $annotations (dict "cloud.google.com/backend-config" $backend "cloud.google.com/neg" `{"ingress":true}`) }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "orama.fullname" . | quote }}
  labels:
    {{- include "orama.labels" . | nindent 4 }}
  {{- with $annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with and (ne .Values.service.type "ClusterIP") .Values.service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  selector:
    {{- include "orama.selectorLabels" . | nindent 4 }}
    {{- if .Values.service.workersOnly }}
    {{- include "orama.workerLabel" . | nindent 4 }}
    {{- end }}
  ports:
    {{- range $name, $port := dict "http" .Values.service.port "http-public" (include "orama.publicPort" .) }}
    {{- if $port }}
    - name: {{ $name }}
      port: {{ $port }}
      targetPort: {{ $name }}
      protocol: TCP
      {{- if ($.Values.tls).existingSecret }}
      appProtocol: {{ $.Values.httpRoute.enabled | ternary "kubernetes.io/wss" "https" }}
      {{- else if and $.Values.httpRoute.enabled (not ($.Values.gke).enabled) }}
      # HTTP/1.1 with WebSocket upgrades, which some gateways block without this hint.
      appProtocol: kubernetes.io/ws
      {{- end }}
    {{- end }}
    {{- end }}
---
# DNS names for the individual pods. Includes pods that are not ready, because nodes must find each other to become
# ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "orama.fullname" . }}-headless
  labels:
    {{- include "orama.labels" . | nindent 4 }}
spec:
  clusterIP: None
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector:
    {{- include "orama.selectorLabels" . | nindent 4 }}
  ports:
    - name: http
      port: 6001
      targetPort: http
      protocol: TCP
      {{- if (.Values.tls).existingSecret }}
      appProtocol: https
      {{- end }}
    - name: metrics
      port: 9090
      targetPort: metrics
      protocol: TCP
    {{- if .Values.cluster.enabled }}
    - name: mesh
      port: 4001
      targetPort: mesh
      protocol: TCP
    {{- end }}
