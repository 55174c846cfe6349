{{- define "orama.name" -}}
{{- .Values.nameOverride | default .Chart.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{- /* 40 characters leave room for the suffixes of pods and services. */ -}}
{{- define "orama.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- else if contains (include "orama.name" .) .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "orama.name" .) | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "orama.selectorLabels" -}}
app.kubernetes.io/name: {{ include "orama.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- /* Only members have this label. A Service cannot select pods by a label that they lack. */}}
{{- define "orama.memberLabel" -}}
orama/member: "true"
{{- end -}}

{{- /* The Service that the chart's jobs use, which must not depend on workers. */}}
{{- define "orama.adminService" -}}
{{ include "orama.fullname" . }}{{ if .Values.service.workersOnly }}-members{{ end }}
{{- end -}}

{{- /* Only workers have this label. */}}
{{- define "orama.workerLabel" -}}
app.kubernetes.io/component: worker
{{- end -}}

{{- /* Selects the workers if `worker` is set, and the members otherwise. */}}
{{- define "orama.alike" -}}
matchLabels:
  {{- include "orama.selectorLabels" . | nindent 2 }}
matchExpressions:
  - key: app.kubernetes.io/component
    operator: {{ .worker | ternary "In" "NotIn" }}
    values: [worker]
{{- end -}}

{{- define "orama.labels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{ include "orama.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- define "orama.image" -}}
{{- if .Values.image.digest -}}
{{- printf "%s@%s" .Values.image.repository .Values.image.digest -}}
{{- else -}}
{{- printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) -}}
{{- end -}}
{{- end -}}

{{- define "orama.secretName" -}}
{{- .Values.secrets.existingSecret | default (printf "%s-keys" (include "orama.fullname" .)) -}}
{{- end -}}

{{- /* Empty if there is none: a chart that may be rendered without its cluster cannot generate one. */}}
{{- define "orama.metricsSecret" -}}
{{- $generated := empty .Values.secrets.existingSecret | ternary (printf "%s-metrics" (include "orama.fullname" .)) "" -}}
{{- .Values.metrics.existingSecret | default $generated -}}
{{- end -}}

{{- /* Not empty while a pod is from a chart before 0.4, whose revisions hold the keys. Helm 3 can roll back to such a
revision only from one that holds them too. */}}
{{- define "orama.hasOlderPods" -}}
{{- $replacedLast := lookup "v1" "Pod" .Release.Namespace (printf "%s-0" (include "orama.fullname" .)) -}}
{{- if regexMatch "-0\\.[0-3]\\.[0-9]+$" (dig "metadata" "labels" "helm.sh/chart" "" $replacedLast) -}}true{{- end -}}
{{- end -}}

{{- /* Converts a quantity to bytes for comparison, since the API server normalizes 1024Mi to 1Gi. */}}
{{- define "orama.bytes" -}}
{{- $factors := dict "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "M" 1000000 "G" 1000000000 "T" 1000000000000 -}}
{{- printf "%.0f" (mulf (regexFind "^[0-9.]+" .) (get $factors (regexFind "[A-Za-z]+$" .) | default 1)) -}}
{{- end -}}

{{- define "orama.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- .Values.serviceAccount.name | default (include "orama.fullname" .) -}}
{{- else -}}
{{- .Values.serviceAccount.name | default "default" -}}
{{- end -}}
{{- end -}}

{{- /* Empty for the namespace's default ServiceAccount. */}}
{{- define "orama.backupServiceAccountName" -}}
{{- with .Values.backup.serviceAccount -}}
{{- .name | default (empty .create | ternary "" (printf "%s-backup" (include "orama.fullname" $))) -}}
{{- end -}}
{{- end -}}

{{- define "orama.scheme" -}}
http{{ if (.Values.tls).existingSecret }}s{{ end }}
{{- end -}}

{{- /* Not empty if the pod is ready and not being deleted. */}}
{{- define "orama.isReady" -}}
{{- range (dig "status" "conditions" list .) -}}
{{- if and (eq .type "Ready") (eq .status "True") (not (dig "metadata" "deletionTimestamp" "" $)) -}}true{{- end -}}
{{- end -}}
{{- end -}}

{{- /* The members' pods, if an upgrade finds none of them ready. A rolling update then replaces only one. */}}
{{- define "orama.stuckPods" -}}
{{- $pods := list -}}
{{- $anyReady := false -}}
{{- $name := include "orama.fullname" . -}}
{{- range until (dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int) -}}
{{- with lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) -}}
{{- $pods = append $pods .metadata.name -}}
{{- $anyReady = or $anyReady (include "orama.isReady" .) -}}
{{- end -}}
{{- end -}}
{{- if and .Release.IsUpgrade .Values.replicas (not $anyReady) -}}{{ join " " $pods }}{{- end -}}
{{- end -}}

{{- /* The Service's port without the admin API, if it has one. */}}
{{- define "orama.publicPort" -}}
{{- if or .Values.service.publicPort .Values.ingress.blockAdminApi .Values.httpRoute.blockAdminApi -}}
{{- .Values.service.publicPort | default 6002 -}}
{{- end -}}
{{- end -}}

{{- /* Not empty if an autoscaler may compare the workers' CPU use with their request. */}}
{{- define "orama.scalesOnCpuRequest" -}}
{{- $scaling := .Values.workers.autoscaling -}}
{{- if $scaling.enabled -}}
{{- if $scaling.cpuPercent -}}true{{- end -}}
{{- range $scaling.extraMetrics -}}
{{- $source := .resource | default .containerResource | default dict -}}
{{- $isOrama := eq ($source.container | default "orama") "orama" -}}
{{- if and $isOrama (eq ($source.name | default "") "cpu") ($source.target).averageUtilization -}}true{{- end -}}
{{- end -}}
{{- else if kindIs "invalid" .Values.workers.replicas -}}
{{- /* The metrics of another autoscaler are unknown, and without a request it would silently stop scaling on CPU. */ -}}
true
{{- end -}}
{{- end -}}
