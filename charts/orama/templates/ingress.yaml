{{- $name := include "orama.fullname" . }}
{{- /* A base domain adds the wildcard host for the namespaces. */}}
{{- $namespaces := .Values.baseDomain | empty | ternary list (list (printf "*.%s" .Values.baseDomain)) }}
{{- with .Values.ingress }}
{{- if .enabled }}
{{- $hosts := concat .hosts $namespaces | uniq }}
{{- if not $hosts }}
{{- fail "ingress.enabled needs ingress.hosts or baseDomain" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "orama.labels" $ | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  {{- with .tls }}
  tls:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range $hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ $name | quote }}
                port:
                  name: http{{ if $.Values.ingress.blockAdminApi }}-public{{ end }}
    {{- end }}
{{- end }}
{{- end }}
{{- with .Values.httpRoute }}
{{- if .enabled }}
{{- if not .parentRefs }}
{{- fail "httpRoute.enabled needs httpRoute.parentRefs, which names the Gateway" }}
{{- end }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "orama.labels" $ | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
# It has the defaults that the API server would fill in, because Argo CD reports those as a difference.
spec:
  parentRefs:
    {{- range .parentRefs }}
    {{- $defaults := dict "group" "gateway.networking.k8s.io" "kind" "Gateway" }}
    - {{ mergeOverwrite $defaults . | toJson }}
    {{- end }}
  {{- with .hosts }}
  hostnames:
    {{- concat . $namespaces | uniq | toYaml | nindent 4 }}
  {{- end }}
  rules:
    - matches:
        - path: {type: PathPrefix, value: /}
      backendRefs:
        - group: ""
          kind: Service
          name: {{ $name | quote }}
          weight: 1
          port: {{ empty .blockAdminApi | ternary $.Values.service.port (include "orama.publicPort" $) }}
      {{- /* GKE's Gateway rejects this field. */}}
      {{- with and (not ($.Values.gke).enabled) .requestTimeout }}
      timeouts:
        request: {{ . | quote }}
      {{- end }}
{{- end }}
{{- end }}
