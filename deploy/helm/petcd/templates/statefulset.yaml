{{- $name := include "petcd.name" . }}
{{- $tls := .Values.tls -}}
# Once the cluster exists, its members add BOOTSTRAP_EXPECT_OVERRIDE: "0". Pods that have all lost
# their volumes then wait for a restore, instead of bootstrapping an empty cluster.
apiVersion: v1
kind: ConfigMap
{{ include "petcd.metadata" (list . "") }}
  {{- if or $tls.client.existingSecret $tls.client.issuerRef }}
  annotations:
    petcd/client-ca-configmap: {{ $name }}-client-ca
  {{- end }}
data:
  ETCD_BOOTSTRAP_EXPECT: {{ include "petcd.initialMembers" . | quote }}
  REPLICAS: {{ int .Values.replicaCount | quote }} # For members that cannot read the StatefulSet.
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "petcd.metadata" (list . "") }}
  annotations:
    petcd/rollout-checksum: {{ include "petcd.rolloutChecksum" . | quote }}
spec:
  replicas: {{ .Values.restore.enabled | ternary 0 (int .Values.replicaCount) }}
  serviceName: {{ $name }}-members
  # After an outage, no pod is ready until a majority runs, so the pods must not wait for each other.
  podManagementPolicy: Parallel
  {{- if eq (.Values.updateStrategy).type "OnDelete" }}
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  {{- else }}
  {{- /* Helm must own the partition in order to remove it for OnDelete. */}}
  {{- $partition := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "updateStrategy" "rollingUpdate" "partition" 0 }}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: {{ $partition }}}}
  {{- end }}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{ include "petcd.label" . }}
  template: {{- include "petcd.memberPod" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- include "petcd.dataStorage" . | nindent 8 }}
