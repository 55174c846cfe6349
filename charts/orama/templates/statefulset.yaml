{{- if and (gt (int .Values.replicas) 1) (not .Values.cluster.enabled) }}
{{- fail (printf "replicas: %d needs cluster.enabled: otherwise each node would run standalone with its own data" (int .Values.replicas)) }}
{{- end }}
{{- $name := include "orama.fullname" . }}
{{- $there := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- /* While the cluster is scaled to 0, an annotation records its number of members. */}}
{{- $running := dig "spec" "replicas" 0 $there | int }}
{{- $stopped := dig "metadata" "annotations" "orama/stopped-nodes" 0 $there | int }}
{{- $replicas := int .Values.replicas }}
{{- if and (gt $replicas 0) (eq $running 0) (gt (sub $stopped $replicas) 1) (not .Values.cluster.shrinkAtOnce) }}
{{- fail (printf "replicas: %d members were stopped with their data, and starting only %d would leave out several of them. A database with two of its three replicas on those members would be lost. Start all of them (replicas=%d) and then scale down, so that each can move its data; see docs/operations/kubernetes.md. Set cluster.shrinkAtOnce=true only if those members had already left the cluster" $stopped $replicas $stopped) }}
{{- end }}
{{- /* The API server would reject this change too, but without saying how to fix it. */}}
{{- range (dig "spec" "volumeClaimTemplates" list $there) }}
{{- $size := .spec.resources.requests.storage }}
{{- if ne (include "orama.bytes" $size) (include "orama.bytes" $.Values.persistence.size) }}
{{- fail (printf "persistence.size: the volumes have %s, and Kubernetes cannot change the claims of a StatefulSet. Expand the claims first, then run `kubectl -n %s delete statefulset %s --cascade=orphan` (its pods keep running), then repeat this upgrade; see docs/operations/kubernetes.md" $size $.Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- $pod := include "orama.pod" (merge (dict "worker" false) .) }}
{{- $checksum := sha256sum $pod }}
{{- /* A rolling update starts at the highest ordinal, and does not wait for pods with lower ordinals. */}}
{{- if and (ne $checksum (dig "metadata" "annotations" "orama/pod-checksum" "" $there)) (not .Values.cluster.upgradeWhileDegraded) }}
{{- $down := "" }}
{{- range $ordinal := until (min $running $replicas | int) }}
{{- $member := printf "%s-%d" $name $ordinal }}
{{- if not (include "orama.isReady" (lookup "v1" "Pod" $.Release.Namespace $member)) }}
{{- $down = $member }}
{{- else if $down }}
{{- fail (printf "%s is not ready, and this upgrade would restart %s too, which can take the quorum away. Repeat it when %s is ready, or set cluster.upgradeWhileDegraded=true; see docs/operations/kubernetes.md" $down $member $down) }}
{{- end }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "orama.fullname" . | quote }}
  labels:
    {{- include "orama.labels" . | nindent 4 }}
  annotations:
    orama/pod-checksum: {{ $checksum | quote }}
    {{- with and (eq $replicas 0) ($running | default $stopped | default .Values.cluster.stoppedMembers) }}
    orama/stopped-nodes: {{ int . | quote }}
    {{- end }}
    {{- if .Values.cluster.shrinkAtOnce }}
    orama/shrink-at-once: "true"
    {{- end }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "orama.fullname" . }}-headless
  # Start all pods together, because at bootstrap no pod is ready until all have found each other. Updates still
  # replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "orama.selectorLabels" . | nindent 6 }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    # Argo CD reports a difference if the API server has to fill in these two.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- include "orama.selectorLabels" . | nindent 10 }}
        {{- with .Values.persistence.annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes:
          {{- toYaml .Values.persistence.accessModes | nindent 10 }}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
