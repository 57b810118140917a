{{/* A bare repository name means a local image, which must not come from a public registry. */}}
{{- define "petcd.container" -}}
{{- $image := include "petcd.image" . -}}
image: {{ $image }}
imagePullPolicy: {{ .Values.image.pullPolicy | default (contains "/" $image | ternary "IfNotPresent" "Never") }}
resources: {{- include "petcd.resources" . | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}

{{- define "petcd.image" -}}
{{- $image := .Values.image }}
{{- $name := $image.repository }}
{{- if regexMatch `(^|/)(bitnami[a-z]*|milvusdb|openebs|coreos)/etcd$` $name }}
  {{- fail "image.repository names an image of etcd, which does not work in this chart; use petcd's image" }}
{{- else if regexMatch `:[^/]*$` $name }}
  {{- fail "image.repository contains a tag or a digest; move it to image.tag or image.digest" }}
{{- else if regexMatch `^@?sha256:` ($image.tag | default "") }}
  {{- fail "image.tag is a digest; move it to image.digest" }}
{{- end }}
{{- with (.Values.global).imageRegistry | default $image.registry }}
  {{- $prefix := print (trimSuffix "/" .) "/" }}
  {{- $name = print $prefix (regexReplaceAll `^(localhost|[^/]*[.:][^/]*)/` (trimPrefix $prefix $name) "") }}
  {{- if eq $name "docker.io/petcd" }}
    {{- fail "image.registry or global.imageRegistry is docker.io, which has no official petcd image; set image.repository" }}
  {{- end }}
{{- end }}
{{- $name }}{{ with $image.digest }}@{{ . }}{{ else }}:{{ $image.tag | default .Chart.AppVersion }}{{ end }}
{{- end -}}

{{/* Helm merges the default requests into the user's resources, but a request cannot exceed its limit. */}}
{{- define "petcd.resources" -}}
{{- $resources := .Values.resources | default dict | deepCopy }}
{{- range $kind, $default := dict "cpu" "500m" "memory" "1Gi" }}
  {{- $limit := get ($resources.limits | default dict) $kind }}
  {{- $request := get ($resources.requests | default dict) $kind }}
  {{- if and $limit $request (gt (include "petcd.quantity" $request | float64) (include "petcd.quantity" $limit | float64)) }}
    {{- if ne (toString $request) $default }}
      {{- fail (printf "resources.requests.%s exceeds resources.limits.%s; lower the request" $kind $kind) }}
    {{- end }}
    {{- $_ := set $resources.requests $kind $limit }}
  {{- end }}
{{- end }}
{{- toYaml $resources }}
{{- end -}}

{{/* Converts a Kubernetes quantity to a number. */}}
{{- define "petcd.quantity" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x400 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 }}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) }}
{{- mulf (toString . | trimSuffix $unit) (get $units $unit | required (printf "resources has the unknown unit %s; use m, Mi or Gi" $unit)) }}
{{- end -}}
