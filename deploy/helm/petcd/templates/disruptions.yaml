apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "petcd.metadata" (list . "") }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{ include "petcd.label" . }}
{{- if .Values.admissionPolicy.enabled }}
{{- $name := include "petcd.name" . }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}.{{ .Release.Namespace }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ $name }}]
  validations:
    - expression: >-
        !(object.spec.?replicas.orValue(0) in [1, 2]) || oldObject.spec.?replicas.orValue(0) < 3
      message: a petcd cluster cannot shrink below 3 members; scale to 0 to stop all members
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}.{{ .Release.Namespace }}
spec:
  policyName: {{ $name }}.{{ .Release.Namespace }}
  validationActions: [Deny]
{{- end }}
