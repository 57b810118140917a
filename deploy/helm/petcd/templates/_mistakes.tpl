{{/*
Lists the mistakes that the chart 0.3.0 accepted, as YAML. Each has a `text`, and `isRunning` if the
StatefulSet already runs with that mistake. checks.yaml fails for a new mistake, and NOTES.txt
reports the others, so that an existing release can still be upgraded.
*/}}
{{- define "petcd.mistakes" -}}
{{- $values := .Values }}
{{- $namespace := .Release.Namespace }}
{{- $running := lookup "apps/v1" "StatefulSet" $namespace (include "petcd.name" .) }}
{{- $pod := dig "spec" "template" "spec" dict $running }}
{{- $mounted := dict }}
{{- range $pod.volumes }}
  {{- $_ := set $mounted .name (dig "secret" "secretName" "" .) }}
{{- end }}
{{- $env := dig "containers" (list dict) $pod | first | dig "env" list }}
{{- $found := list }}

{{- $peer := $values.tls.peer.existingSecret }}
{{- $client := $values.tls.client.existingSecret }}
{{- if and $values.tls.client.issuerRef $values.tls.client.requireCertificate }}
  {{- $client = print (include "petcd.name" .) "-client-tls" }}
{{- end }}
{{- if and $peer $client }}
  {{- $peerCa := lookup "v1" "Secret" $namespace $peer | dig "data" "ca.crt" "" }}
  {{- $clientCa := lookup "v1" "Secret" $namespace $client | dig "data" "ca.crt" "" }}
  {{- if or (eq $peer $client) (and $peerCa (eq $peerCa $clientCa)) }}
    {{- $found = append $found (dict
      "text" "tls.peer.existingSecret has the same CA as tls.client.existingSecret or issuerRef, so the client port's key also opens the peer port; give the client port a certificate from another CA"
      "isRunning" (and (eq $peer (get $mounted "peer-tls")) (eq $client (get $mounted "client-tls")))) }}
  {{- end }}
{{- end }}

{{- if and $values.backup.enabled (eq (toString $values.backup.keySecret) "") }}
  {{- $found = append $found (dict
    "text" "backup.keySecret is blank, so the backup is not encrypted; name a Secret, or set backup.keySecret=false"
    "isRunning" (and (hasKey $mounted "backup") (not (hasKey $mounted "backup-key")))) }}
{{- end }}
{{- if and $values.backup.keySecret (not (or $values.backup.enabled $values.restore.existingClaim)) }}
  {{- $found = append $found (dict
    "text" "backup.keySecret is configured but disabled; set backup.enabled=true, or backup.keySecret=false"
    "isRunning" (hasKey $mounted "backup-key")) }}
{{- end }}
{{- if and (not $values.auth.existingSecret) (ne $values.auth.existingSecretKey "password") }}
  {{- $found = append $found (dict
    "text" "auth.existingSecretKey is set, but auth.existingSecret is blank, so the entry is not used; set both or neither"
    "isRunning" (and (not (empty $running)) (has (get $mounted "root") (list "" (print (include "petcd.name" .) "-root"))))) }}
{{- end }}

{{- range $own := include "petcd.env" . | fromYamlArray }}
  {{- range $values.extraEnv }}
    {{- if eq .name $own.name }}
      {{- $found = append $found (dict
        "text" (printf "extraEnv overrides %s, which the chart sets; remove it, and use the chart's values" .name)
        "isRunning" (has . $env)) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $values.extraEnv }}
  {{- if eq .name "ETCD_CONFIG_FILE" }}
    {{- $found = append $found (dict
      "text" "extraEnv sets ETCD_CONFIG_FILE, so the members ignore the chart's TLS settings and URLs; remove it, and give each setting as a variable"
      "isRunning" (has . $env)) }}
  {{- end }}
{{- end }}
{{- toYaml $found }}
{{- end -}}
