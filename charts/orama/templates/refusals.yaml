{{- /* Validates values that Kubernetes or a node would reject later with a less clear error. This file renders
no object. */}}
{{- if regexMatch "[:@][^/]*$" .Values.image.repository }}
{{- fail (printf "image.repository is %q: it must be only the image name. Put the tag in image.tag or the digest in image.digest" .Values.image.repository) }}
{{- end }}
{{- if not (regexMatch "^[0-9]+([.][0-9]+)?[MGT]i?$" .Values.persistence.size) }}
{{- fail (printf "persistence.size is %q: use a Kubernetes quantity such as 500Mi, 20Gi or 1Ti, without a B" .Values.persistence.size) }}
{{- end }}
{{- range $name, $resources := dict "resources" .Values.resources "workers.resources" .Values.workers.resources "backup.resources" .Values.backup.resources }}
{{- range $kind := list "requests" "limits" }}
{{- $memory := dig $kind "memory" "" ($resources | default dict) | toString }}
{{- if regexMatch "[Bbgm]$" $memory }}
{{- fail (printf "%s.%s.memory is %q: use a Kubernetes quantity such as 512Mi or 2Gi, without a B" $name $kind $memory) }}
{{- end }}
{{- end }}
{{- end }}
{{- range $name, $value := .Values.settings }}
{{- if and (regexMatch "_bytes$|memory" $name) (kindIs "string" $value) }}
{{- if not (regexMatch "^[0-9_]*([KMG]iB)?$" $value) }}
{{- fail (printf "settings.%s is %q: use a whole number of bytes, KiB, MiB or GiB, such as 2GiB" $name $value) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and (.Values.tls).existingSecret (.Values.gke).enabled }}
{{- fail "tls.existingSecret cannot be combined with gke.enabled, which configures Google's load balancer for plain HTTP" }}
{{- end }}
{{- range $route := list .Values.ingress .Values.httpRoute }}
{{- if and $route.enabled $route.blockAdminApi (has (urlParse (($.Values.tls).apiUrl | default "")).host $route.hosts) }}
{{- fail "tls.apiUrl names a host with blockAdminApi, but backups and `helm test` need the admin API there" }}
{{- end }}
{{- end }}
