{{- $name := include "petcd.name" . -}}
apiVersion: v1
kind: ServiceAccount
{{ include "petcd.metadata" (list . "") }}
---
# The members follow the number of replicas, and record that the cluster exists.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "petcd.metadata" (list . "") }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}], verbs: [patch]}
  {{- if or .Values.tls.client.existingSecret .Values.tls.client.issuerRef }}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-client-ca], verbs: [patch]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "petcd.metadata" (list . "") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}}
