{{- if (.Values.admissionPolicy).enabled }}
{{- $name := include "orama.fullname" . }}
{{- /* These objects are cluster-scoped, so their names contain the namespace. */}}
{{- $prefix := printf "%s.%s" $name .Release.Namespace }}
{{- $index := "apps.kubernetes.io/pod-index" }}
# Pauses a rolling update while a member is down. The StatefulSet controller retries until the member is ready.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $prefix }}.rollout
  labels:
    {{- include "orama.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  # The validation runs once for each member, with that member's pod as `params`.
  paramKind: {apiVersion: v1, kind: Pod}
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    objectSelector:
      {{- include "orama.alike" (merge (dict "worker" false) .) | nindent 6 }}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods], scope: Namespaced}
  matchConditions:
    - name: statefulset-controller
      expression: >-
        request.userInfo.username in
        ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
  variables:
    {{- range $variable, $pod := dict "stopping" "oldObject" "other" "params" }}
    - name: {{ $variable }}Ordinal
      expression: int({{ $pod }}.metadata.labels['{{ $index }}'])
    - name: {{ $variable }}Ready
      {{- /* A terminating pod can still have the condition Ready. */}}
      expression: >-
        !has({{ $pod }}.metadata.deletionTimestamp)
        && {{ $pod }}.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
    {{- end }}
  validations:
    # The controller itself waits for the pods with higher ordinals. A scale-down is never paused.
    - expression: >-
        variables.otherReady || !variables.stoppingReady || variables.otherOrdinal >= variables.stoppingOrdinal
        || variables.stoppingOrdinal >= {{ int .Values.replicas }}
      messageExpression: "'the rolling update is paused until ' + params.metadata.name + ' is ready'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $prefix }}.rollout
  labels:
    {{- include "orama.labels" . | nindent 4 }}
spec:
  policyName: {{ $prefix }}.rollout
  validationActions: [Deny]
  paramRef:
    namespace: {{ .Release.Namespace | quote }}
    parameterNotFoundAction: Allow
    selector:
      {{- include "orama.alike" (merge (dict "worker" false) .) | nindent 6 }}
---
# The guard of statefulset.yaml against starting too few stopped members, for manifests rendered without `lookup`.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $prefix }}.stopped
  labels:
    {{- include "orama.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets]
        scope: Namespaced
        resourceNames: [{{ $name | quote }}]
  variables:
    - name: members
      expression: >-
        oldObject.spec.replicas > 0 ? oldObject.spec.replicas
        : int(oldObject.metadata.?annotations[?'orama/stopped-nodes'].orValue('0'))
  validations:
    - expression: >-
        object.spec.replicas > 0 || object.spec.replicas == oldObject.spec.replicas
        && !oldObject.metadata.?annotations[?'orama/stopped-nodes'].hasValue()
        || int(object.metadata.?annotations[?'orama/stopped-nodes'].orValue('0')) >= variables.members
      messageExpression: "'replicas=0 needs cluster.stoppedMembers=' + string(variables.members)"
    - expression: >-
        oldObject.spec.replicas > 0 || object.spec.replicas == 0 || variables.members - object.spec.replicas <= 1
        || object.metadata.?annotations[?'orama/shrink-at-once'].hasValue()
      messageExpression: >-
        'the stopped members still hold data: start all of them (replicas=' + string(variables.members)
        + ') and then scale down'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $prefix }}.stopped
  labels:
    {{- include "orama.labels" . | nindent 4 }}
spec:
  policyName: {{ $prefix }}.stopped
  validationActions: [Deny]
{{- end }}
