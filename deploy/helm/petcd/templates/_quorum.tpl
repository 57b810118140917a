{{/* Fails if Kubernetes would delete pods that the quorum needs. Takes the context and the running StatefulSet. */}}
{{- define "petcd.checkQuorum" -}}
{{- $ := first . }}
{{- $running := last . }}
{{- $name := $running.metadata.name }}
{{- $wanted := int $.Values.replicaCount }}
{{- $size := int $running.spec.replicas }}
{{- /* A scale-up whose pods have not started can always be undone. */}}
{{- range untilStep $wanted $size 1 }}
  {{- if lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) | dig "status" "phase" "" | ne "Running" }}
    {{- $size = sub $size 1 | int }}
  {{- end }}
{{- end }}
{{- $quorum := div $size 2 | add1 | int }}

{{- /* A rollout starts at the highest ordinal, and waits only for the pods that it has replaced. */}}
{{- $unready := list }}
{{- $ignored := list }}
{{- range min $wanted $size | int | until }}
  {{- $podName := printf "%s-%d" $name . }}
  {{- $pod := lookup "v1" "Pod" $.Release.Namespace $podName }}
  {{- $isReady := false }}
  {{- range dig "status" "conditions" list $pod }}
    {{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True")) }}
  {{- end }}
  {{- if and $isReady (not $pod.metadata.deletionTimestamp) }}
    {{- $ignored = $unready }}
  {{- else }}
    {{- $unready = append $unready $podName }}
  {{- end }}
{{- end }}

{{- if and $wanted (lt $wanted $size) }}
  {{- if $unready }}
    {{- fail (printf "cannot scale down while the remaining pod %s is not ready; repair that pod first" (first $unready)) }}
  {{- else if lt $wanted $quorum }}
    {{- fail (printf "cannot scale down in one step, because %d of %d members are no quorum; scale to %d first" $wanted $size $quorum) }}
  {{- end }}
{{- end }}

{{- $isChanged := ne (include "petcd.rolloutChecksum" $) (dig "metadata" "annotations" "petcd/rollout-checksum" "" $running) }}
{{- $rollsOut := and $isChanged (ne ($.Values.updateStrategy).type "OnDelete") }}
{{- if and $rollsOut $ignored (le (sub $size (len $ignored)) $quorum) }}
  {{- fail (printf "cannot restart the members while %s is not ready, because the rest would be no quorum; repair that pod first, or set updateStrategy.type=OnDelete and delete it" (first $ignored)) }}
{{- end }}
{{- end -}}

{{/* Changes whenever an upgrade can start a rollout. */}}
{{- define "petcd.rolloutChecksum" -}}
{{- list (include "petcd.memberPod" . | fromYaml) (eq (.Values.updateStrategy).type "OnDelete") | toJson | sha256sum | trunc 16 -}}
{{- end -}}
