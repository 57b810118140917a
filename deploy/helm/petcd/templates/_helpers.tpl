{{- define "petcd.name" -}}
{{- $release := .Release.Name -}}
{{- .Values.fullnameOverride | default (ternary $release (print $release "-petcd") (contains "petcd" $release)) -}}
{{- end -}}

{{/* A selector cannot change, so this is the only label. */}}
{{- define "petcd.label" -}}
app.kubernetes.io/name: {{ include "petcd.name" . }}
{{- end -}}

{{/* Takes the context and the suffix of the object's name. Ends inside the labels. */}}
{{- define "petcd.metadata" -}}
{{- $ := first . -}}
metadata:
  name: {{ include "petcd.name" $ }}{{ last . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{ include "petcd.label" $ }}
{{- end -}}

{{/* For volumes, and for the secrets that their data needs. */}}
{{- define "petcd.keep" -}}
annotations:
  helm.sh/resource-policy: keep
  argocd.argoproj.io/sync-options: Prune=false,Delete=false
{{- end -}}

{{/* The first pods bootstrap the cluster. Scaling between 3 and 7 therefore restarts no pod. */}}
{{- define "petcd.initialMembers" -}}
{{- eq (int .Values.replicaCount) 1 | ternary 1 3 -}}
{{- end -}}

{{/* Takes the context, "peer" or "client", and a pod's name. */}}
{{- define "petcd.url" -}}
{{- $ := first . -}}
{{- $use := index . 1 -}}
{{- (get $.Values.tls $use).enabled | ternary "https" "http" -}}
://{{ last . }}.{{ include "petcd.name" $ }}-members.$(NAMESPACE).svc:{{ eq $use "peer" | ternary 2380 2379 }}
{{- end -}}

{{- define "petcd.backupClaim" -}}
{{- .Values.backup.existingClaim | default (print (include "petcd.name" .) "-backup") -}}
{{- end -}}

{{/*
Takes the context, the volume's values, and the existing claim, if any. A claim's class cannot
change, so a global class applies only to new claims. The class "-" disables dynamic provisioning.
*/}}
{{- define "petcd.storage" -}}
{{- $global := (first .).Values.global | default dict }}
{{- $volume := index . 1 }}
{{- $class := $global.storageClass | default $global.defaultStorageClass }}
{{- with and $class (last .) }}
  {{- $class = and (hasKey .spec "storageClassName") (.spec.storageClassName | default "-") }}
{{- end -}}
resources:
  requests:
    storage: {{ $volume.size }}
{{- with $volume.storageClass | default $class }}
storageClassName: {{ trimPrefix "-" . | quote }}
{{- end }}
{{- end -}}

{{/* The size in the existing StatefulSet's claim template, which cannot change, or "". */}}
{{- define "petcd.runningDataSize" -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "petcd.name" .) }}
{{- with dig "spec" "volumeClaimTemplates" list $running | first }}
  {{- .spec.resources.requests.storage }}
{{- end }}
{{- end -}}

{{- define "petcd.dataStorage" -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "petcd.name" .) }}
{{- $size := .Values.persistence.size | default (include "petcd.runningDataSize" .) | default "20Gi" }}
{{- $volume := dict "size" $size "storageClass" .Values.persistence.storageClass }}
{{- include "petcd.storage" (list . $volume (dig "spec" "volumeClaimTemplates" list $running | first)) }}
{{- end -}}

{{- define "petcd.servicePort" -}}
{{- (.Values.service).port | default ((.Values.service).ports).client | default 2379 | int -}}
{{- end -}}

{{/* What the members' pods and the restore Job's pod have in common. */}}
{{- define "petcd.pod" -}}
{{- $context := .Values.podSecurityContext }}
{{- $adapt := (((.Values.global).compatibility).openshift).adaptSecurityContext }}
{{- if or (eq $adapt "force") (and (eq $adapt "auto") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
  {{- $context = omit $context "fsGroup" "runAsUser" "runAsGroup" }}
{{- end -}}
enableServiceLinks: false # A Service named etcd would add ETCD_* variables.
securityContext: {{- toYaml $context | nindent 2 }}
{{- $pullSecrets := .Values.image.pullSecrets | default list }}
{{- $global := (.Values.global).imagePullSecrets | default list }}
{{- range kindIs "slice" $global | ternary $global (list $global) }}
  {{- $pullSecrets = append $pullSecrets (or (and (kindIs "map" .) .name) .) }}
{{- end }}
{{- with uniq $pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key := list "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
{{- with get $.Values $key }}
{{ dict $key . | toYaml }}
{{- end }}
{{- end }}
{{- end -}}

{{/*
Takes the context, the suffix of the Secret's name, and the data for a new Secret. An existing Secret
keeps its data. `helm template` cannot see that data, so it renders an immutable Secret: the API
server then rejects the other random values of the next rendering.
*/}}
{{- define "petcd.generatedSecret" -}}
{{- $ := first . -}}
{{- $name := print (include "petcd.name" $) (index . 1) -}}
{{- $old := lookup "v1" "Secret" $.Release.Namespace $name -}}
{{- $running := lookup "apps/v1" "StatefulSet" $.Release.Namespace (include "petcd.name" $) -}}
{{- range dig "spec" "template" "spec" "volumes" list $running -}}
{{- if and (not $old) (eq (dig "secret" "secretName" "" .) $name) -}}
{{- fail (printf "the Secret %s is missing, and new values would not match the cluster; recreate it from `helm get manifest`" $name) -}}
{{- end -}}
{{- end -}}
apiVersion: v1
kind: Secret
{{ include "petcd.metadata" (initial .) }}
  {{- include "petcd.keep" $ | nindent 2 }}
{{- if or $old.immutable (not (lookup "v1" "Service" $.Release.Namespace "")) }}
immutable: true
{{- end }}
data: {{- $old.data | default (last .) | toYaml | nindent 2 }}
{{- end -}}
