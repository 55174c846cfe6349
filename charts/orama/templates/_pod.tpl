{{- /* The pod template of the members, or of the workers if `worker` is set next to the chart's values. */}}
{{- define "orama.pod" -}}
metadata:
  labels:
    {{- with .Values.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- include "orama.labels" . | nindent 4 }}
    {{- if .worker }}
    {{- include "orama.workerLabel" . | nindent 4 }}
    {{- else }}
    {{- include "orama.memberLabel" . | nindent 4 }}
    {{- end }}
  annotations:
    {{- if .Values.metrics.scrape }}
    prometheus.io/scrape: "true"
    prometheus.io/port: "9090"
    prometheus.io/path: /metrics
    {{- end }}
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  serviceAccountName: {{ include "orama.serviceAccountName" . | quote }}
  # A stopping member reads its StatefulSet to detect a scale-down.
  automountServiceAccountToken: {{ and .Values.cluster.enabled (not .worker) }}
  # A Service named "orama" would otherwise inject its own ORAMA_* variables.
  enableServiceLinks: false
  {{- $delay := int .Values.drainDelaySeconds }}
  {{- if (.Values.gke).enabled }}
  {{- $delay = max $delay (dig "drainDelaySeconds" 40 .Values.gke) }}
  {{- end }}
  {{- $stop := add $delay .Values.drainTimeoutSeconds 10 }}
  # On a scale-down, a member needs time to move its data. In all other cases it exits as soon as it has drained.
  terminationGracePeriodSeconds: {{ and .Values.cluster.enabled (not .worker) | ternary (add 3600 $stop) $stop }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ . | quote }}
  {{- end }}
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  containers:
    - name: orama
      image: {{ include "orama.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: [node, run{{ if .worker }}, --worker{{ end }}]
      env:
        - name: ORAMA_NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        # A subdirectory, because the node cannot set the owner and mode of the volume's root.
        - name: ORAMA_DATA_DIR
          value: /var/lib/orama/data
        # Listens on all addresses of the pod: IPv4, IPv6 or both.
        - name: ORAMA_HTTP_ADDR
          value: ":6001"
        {{- if include "orama.publicPort" . }}
        - name: ORAMA_PUBLIC_ADDR
          value: ":6002"
        {{- end }}
        - name: ORAMA_METRICS_ADDR
          value: ":9090"
        {{- with include "orama.metricsSecret" . }}
        - name: ORAMA_METRICS_TOKEN
          valueFrom:
            secretKeyRef:
              name: {{ . | quote }}
              key: token
        {{- end }}
        - name: ORAMA_DRAIN_DELAY
          value: {{ printf "%ds" $delay | quote }}
        - name: ORAMA_DRAIN_TIMEOUT
          value: {{ printf "%ds" (int .Values.drainTimeoutSeconds) | quote }}
        - name: ORAMA_LOG
          value: {{ .Values.log | quote }}
        - name: ORAMA_LOG_FORMAT
          value: json
        - name: ORAMA_MASTER_KEY_FILE
          value: /etc/orama/keys/master-key
        - name: ORAMA_ADMIN_TOKEN_FILE
          value: /etc/orama/keys/admin-token
        {{- with .Values.cluster }}
        {{- if .enabled }}
        - name: ORAMA_CLUSTER_SECRET_FILE
          value: /etc/orama/keys/cluster-secret
        - name: ORAMA_MESH_LISTEN
          value: /ip4/0.0.0.0/tcp/4001,/ip6/::/tcp/4001
        - name: ORAMA_JOIN
          value: dns:{{ include "orama.fullname" $ }}-headless.{{ $.Release.Namespace }}.svc.{{ .domain }}:4001
        {{- if not $.worker }}
        # A pod's DNS name is stable when its IP address changes.
        - name: ORAMA_MESH_ADVERTISE
          value: /dns/$(ORAMA_NODE_NAME).{{ include "orama.fullname" $ }}-headless.{{ $.Release.Namespace }}.svc.{{ .domain }}/tcp/4001
        # Empty before Kubernetes 1.35, which does not copy this label from the machine to its pods.
        - name: ORAMA_ZONE
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        - name: ORAMA_MACHINE
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: ORAMA_STATEFULSET
          value: {{ include "orama.fullname" $ | quote }}
        - name: ORAMA_BOOTSTRAP_EXPECT
          {{- if .bootstrapExpect }}
          value: {{ .bootstrapExpect | int | quote }}
          {{- else }}
          valueFrom:
            configMapKeyRef:
              name: {{ include "orama.fullname" $ }}-bootstrap
              key: expect
          {{- end }}
        - name: ORAMA_DATA_GROUPS
          value: {{ .dataGroups | int | quote }}
        - name: ORAMA_REPLACE_AFTER
          value: {{ .replaceAfter | quote }}
        {{- end }}
        {{- end }}
        {{- end }}
        {{- if (.Values.tls).existingSecret }}
        - name: ORAMA_TLS_CERT
          value: /etc/orama/tls/tls.crt
        - name: ORAMA_TLS_KEY
          value: /etc/orama/tls/tls.key
        {{- end }}
        {{- with .Values.trustedProxies }}
        - name: ORAMA_TRUSTED_PROXIES
          value: {{ join "," . | quote }}
        {{- end }}
        {{- if and (.Values.console).enabled (not .worker) }}
        - name: ORAMA_CONSOLE_ADDR
          value: 127.0.0.1:6100
        {{- end }}
        {{- with .Values.egressProxy }}
        {{- if .url }}
        - name: ORAMA_EGRESS_PROXY
          value: {{ .url | quote }}
        {{- with .existingSecret }}
        - name: ORAMA_EGRESS_PROXY_AUTH
          valueFrom:
            secretKeyRef:
              name: {{ . | quote }}
              key: auth
        {{- end }}
        {{- with .noProxy }}
        - name: ORAMA_EGRESS_NO_PROXY
          value: {{ join "," . | quote }}
        {{- end }}
        {{- end }}
        {{- end }}
        {{- with .Values.baseDomain }}
        - name: ORAMA_BASE_DOMAIN
          value: {{ . | quote }}
        {{- end }}
        {{- if and (.Values.gke).enabled (not (.Values.settings).keep_alive_timeout) }}
        # Google's load balancer reuses an idle connection for 600 s.
        - name: ORAMA_KEEP_ALIVE_TIMEOUT
          value: 620s
        {{- end }}
        {{- range $name, $value := .Values.settings }}
        - name: ORAMA_{{ upper $name }}
          {{- /* YAML numbers arrive as floats; a large one must not become 1e+06. */}}
          value: {{ if kindIs "float64" $value }}{{ if eq $value (floor $value) }}{{ printf "%.0f" $value | quote }}{{ else }}{{ $value | toString | quote }}{{ end }}{{ else }}{{ $value | toString | quote }}{{ end }}
        {{- end }}
        {{- with .Values.openTelemetry }}
        {{- if .endpoint }}
        - name: OTEL_EXPORTER_OTLP_ENDPOINT
          value: {{ .endpoint | quote }}
        {{- with .existingSecret }}
        - name: OTEL_EXPORTER_OTLP_HEADERS
          valueFrom:
            secretKeyRef:
              name: {{ . | quote }}
              key: headers
        {{- end }}
        - name: OTEL_TRACES_EXPORTER
          value: {{ .traces | ternary "otlp" "none" }}
        - name: OTEL_LOGS_EXPORTER
          value: {{ .logs | ternary "otlp" "none" }}
        - name: OTEL_TRACES_SAMPLER
          value: {{ .sampler | quote }}
        - name: OTEL_TRACES_SAMPLER_ARG
          value: {{ .sampleRatio | toString | quote }}
        {{- end }}
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - name: http
          containerPort: 6001
          protocol: TCP
        {{- if include "orama.publicPort" . }}
        - name: http-public
          containerPort: 6002
          protocol: TCP
        {{- end }}
        - name: metrics
          containerPort: 9090
          protocol: TCP
        {{- if .Values.cluster.enabled }}
        - name: mesh
          containerPort: 4001
          protocol: TCP
        {{- end }}
      # /livez responds immediately, even while the node is looking for its cluster.
      startupProbe:
        httpGet:
          path: /livez
          port: metrics
        periodSeconds: 1
        failureThreshold: 120
      livenessProbe:
        httpGet:
          path: /livez
          port: metrics
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet:
          path: {{ (.Values.cluster).readyNeedsQuorum | default false | ternary "/quorumz" "/readyz" }}
          port: metrics
        periodSeconds: 1
        timeoutSeconds: 2
        failureThreshold: 3
      {{- $resources := (.worker | ternary .Values.workers.resources dict) | default .Values.resources | default dict }}
      {{- /* Scaling on CPU needs a request, which Kubernetes otherwise derives only from a CPU limit. 0 is a request too. */}}
      {{- $namesCpu := or (not (kindIs "invalid" ($resources.requests).cpu)) ($resources.limits).cpu }}
      {{- if and .worker .Values.workers.resources (not $namesCpu) (include "orama.scalesOnCpuRequest" .) }}
      {{- $cpu := ((.Values.resources).requests).cpu | default "500m" }}
      {{- $resources = merge (dict "requests" (dict "cpu" $cpu)) $resources }}
      {{- end }}
      {{- with $resources }}
      resources:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- toYaml .Values.securityContext | nindent 8 }}
      volumeMounts:
        - name: data
          mountPath: /var/lib/orama
        - name: keys
          mountPath: /etc/orama/keys
          readOnly: true
        {{- if (.Values.tls).existingSecret }}
        - name: gateway-tls
          mountPath: /etc/orama/tls
          readOnly: true
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- with .Values.extraContainers }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  volumes:
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- if .worker }}
    # A worker stores modules, its view of the cluster, and the uploads of the last 15 to 20 minutes.
    - name: data
      emptyDir: {}
    {{- end }}
    {{- with (.Values.tls).existingSecret }}
    - name: gateway-tls
      secret:
        secretName: {{ . | quote }}
        defaultMode: 0440
    {{- end }}
    - name: keys
      secret:
        secretName: {{ include "orama.secretName" . | quote }}
        defaultMode: 0440
        items:
          - key: master-key
            path: master-key
          - key: admin-token
            path: admin-token
          {{- if .Values.cluster.enabled }}
          - key: cluster-secret
            path: cluster-secret
          {{- end }}
  {{- with (.worker | ternary .Values.workers.nodeSelector dict) | default .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- $affinity := (.worker | ternary .Values.workers.affinity dict) | default .Values.affinity }}
  {{- if $affinity }}
  affinity:
    {{- toYaml $affinity | nindent 4 }}
  {{- else if .Values.cluster.enabled }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              {{- include "orama.alike" . | nindent 14 }}
  {{- end }}
  {{- if or .Values.topologySpreadConstraints .Values.cluster.enabled }}
  topologySpreadConstraints:
    {{- with .Values.topologySpreadConstraints }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        {{- include "orama.alike" . | nindent 8 }}
    {{- end }}
  {{- end }}
  {{- with (.worker | ternary .Values.workers.tolerations list) | default .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end -}}
