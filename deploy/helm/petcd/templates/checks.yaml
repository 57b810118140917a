{{- /* Rejects unsafe values and changes. `helm template` skips the checks that need `lookup`. */ -}}
{{- $name := include "petcd.name" . }}
{{- $namespace := .Release.Namespace }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
  {{- fail (printf "%s is not a DNS label of at most 52 characters; set fullnameOverride" $name) }}
{{- end }}
{{- if hasKey .Values.podLabels "app.kubernetes.io/name" }}
  {{- fail "podLabels cannot set app.kubernetes.io/name, which selects the members" }}
{{- end }}
{{- /* The schema would print a malformed value, which may be a password in the wrong place. */}}
{{- $objectName := `^[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?$` }}
{{- $names := dict "auth.existingSecret" .Values.auth.existingSecret "backup.keySecret" .Values.backup.keySecret }}
{{- range $use, $tls := .Values.tls }}
  {{- $_ := set $names (printf "tls.%s.existingSecret" $use) $tls.existingSecret }}
  {{- with $tls.issuerRef }}
    {{- $_ := set $names (printf "tls.%s.issuerRef.name" $use) (.name | default " ") }}
    {{- $_ := set $names (printf "tls.%s.issuerRef.group" $use) .group }}
    {{- $isBuiltIn := eq (.group | default "cert-manager.io") "cert-manager.io" }}
    {{- if not (regexMatch (ternary "^(Issuer|ClusterIssuer)?$" "^[A-Z][A-Za-z0-9]*$" $isBuiltIn) (.kind | default "")) }}
      {{- fail (printf "tls.%s.issuerRef.kind must be Issuer, ClusterIssuer, or a kind of the external issuer in tls.%s.issuerRef.group" $use $use) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $value, $text := $names }}
  {{- if and $text (not (regexMatch $objectName $text)) }}
    {{- fail (printf "%s is not the name of a Kubernetes object; use lowercase letters, digits, '-' and '.'" $value) }}
  {{- end }}
{{- end }}
{{- if not (regexMatch `^[-._a-zA-Z0-9]+$` .Values.auth.existingSecretKey) }}
  {{- fail "auth.existingSecretKey is not the name of an entry in a Secret; use letters, digits, '-', '_' and '.'" }}
{{- end }}
{{- range .Values.restore.extraArgs }}
  {{- with regexFind `^\s*-+require-auth\b` . }}
    {{- fail (printf "restore.extraArgs cannot set %s; use auth.enabled" .) }}
  {{- end }}
{{- end }}
{{- range $use, $tls := .Values.tls }}
  {{- if and $tls.existingSecret $tls.issuerRef }}
    {{- fail (printf "tls.%s has both existingSecret and issuerRef; set only one" $use) }}
  {{- else if and (not $tls.enabled) (or $tls.existingSecret $tls.issuerRef $tls.requireCertificate) }}
    {{- fail (printf "tls.%s is configured but disabled; set tls.%s.enabled=true" $use $use) }}
  {{- else if and $tls.requireCertificate (not (or $tls.existingSecret $tls.issuerRef)) }}
    {{- fail "tls.client.requireCertificate needs your own CA, because a generated CA cannot issue client certificates; set tls.client.existingSecret or tls.client.issuerRef" }}
  {{- end }}
{{- end }}
{{- if and .Values.auth.existingSecret (not .Values.auth.enabled) }}
  {{- fail "auth is configured but disabled; set auth.enabled=true" }}
{{- end }}
{{- if and .Values.backup.existingClaim (not .Values.backup.enabled) }}
  {{- fail "backup is configured but disabled; set backup.enabled=true" }}
{{- end }}
{{- range include "petcd.mistakes" . | fromYamlArray }}
  {{- if not .isRunning }}
    {{- fail .text }}
  {{- end }}
{{- end }}
{{- if and .Values.metrics.prometheusRule.enabled (not .Values.metrics.podMonitor.enabled) }}
  {{- fail "the alert rules select the PodMonitor's job; set metrics.podMonitor.enabled=true" }}
{{- end }}
{{- range $key, $_ := omit (.Values.resources | default dict) "requests" "limits" "claims" }}
  {{- fail (printf "resources.%s is unknown; use requests or limits" $key) }}
{{- end }}
{{- if not (has ((((.Values.global).compatibility).openshift).adaptSecurityContext | default "disabled") (list "auto" "force" "disabled")) }}
  {{- fail "global.compatibility.openshift.adaptSecurityContext must be auto, force or disabled" }}
{{- end }}
{{- with .Values.service }}
  {{- if and .port (not (has (int (.ports).client) (list 0 2379 (int .port)))) }}
    {{- fail "service.port and service.ports.client differ; set only one" }}
  {{- else if and (.nodePorts).client (eq (.type | default "ClusterIP") "ClusterIP") }}
    {{- fail "service.nodePorts.client needs another service.type; set NodePort or LoadBalancer" }}
  {{- end }}
{{- end }}
{{- if and (eq .Values.autoCompactionMode "revision") (not (regexMatch `^"?[0-9]+"?$` (toJson .Values.autoCompactionRetention))) }}
  {{- fail "autoCompactionMode is revision; set autoCompactionRetention to a number of revisions" }}
{{- end }}

{{- with and .Values.persistence.size (include "petcd.runningDataSize" .) }}
  {{- if ne (include "petcd.quantity" . | float64) (include "petcd.quantity" $.Values.persistence.size | float64) }}
    {{- fail (printf "cannot change persistence.size, because a StatefulSet's claim template is immutable; keep %s, or expand the claims and run `kubectl delete statefulset %s --cascade=orphan` first" . $name) }}
  {{- end }}
{{- end }}

{{- $claims := list }}
{{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items }}
  {{- if regexMatch (printf "^data-%s-[0-9]+$" $name) .metadata.name }}
    {{- $claims = append $claims .metadata.name }}
  {{- end }}
{{- end }}
{{- $first := printf "data-%s-0" $name }}
{{- $wanted := int .Values.replicaCount }}
{{- if and (eq $wanted 1) (without $claims $first) }}
  {{- fail "cannot scale to 1: other members have volumes, and pod 0 alone is no quorum; keep at least 3 replicas" }}
{{- end }}

{{- $job := lookup "batch/v1" "Job" $namespace (print $name "-restore") }}
{{- if .Values.restore.enabled }}
  {{- if not (or .Values.backup.enabled .Values.restore.existingClaim) }}
    {{- fail "the restore has no volume to read; set backup.enabled or restore.existingClaim" }}
  {{- end }}
  {{- with empty $job | ternary $claims (without $claims $first) }}
    {{- fail (printf "cannot restore while data volumes exist (%s); scale to 0 and delete these claims first" (join ", " .)) }}
  {{- end }}
{{- else if and $job (not $job.status.succeeded) }}
  {{- fail (printf "the restore has not succeeded; see `kubectl logs job/%s-restore`, or delete that Job to continue without it" $name) }}
{{- end }}

{{- with and $claims (lookup "apps/v1" "StatefulSet" $namespace $name) }}
  {{- $volumes := list }}
  {{- range .spec.template.spec.volumes }}
    {{- $volumes = append $volumes .name }}
  {{- end }}
  {{- if ne (has "peer-tls" $volumes) $.Values.tls.peer.enabled }}
    {{- fail (printf "cannot change peer TLS, because the members have stored their peer URLs; set tls.peer.enabled=%t, or restore a backup into a new release" (has "peer-tls" $volumes)) }}
  {{- end }}
  {{- if and $.Values.auth.enabled (not (has "root" $volumes)) (not $.Values.auth.existingSecret) }}
    {{- fail "a generated password does not protect an existing cluster; run `etcdctl auth enable` and set auth.existingSecret, or set auth.enabled=false" }}
  {{- end }}
  {{- include "petcd.checkQuorum" (list $ .) }}
{{- end }}
