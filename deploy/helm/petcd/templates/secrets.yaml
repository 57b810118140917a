{{- $name := include "petcd.name" . }}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
---
{{ include "petcd.generatedSecret" (list . "-root" (dict "password" (randAlphaNum 32 | b64enc))) }}
{{- end }}
{{- range $use, $tls := .Values.tls }}
{{- if and $tls.enabled (not $tls.existingSecret) }}
{{- $suffix := printf "-%s-tls" $use }}
{{- $members := printf "*.%s-members.%s.svc" $name $.Release.Namespace }}
{{- $hosts := list $members (print $members "." $.Values.clusterDomain) }}
{{- if eq $use "client" }}
{{- $service := print $name "." $.Release.Namespace }}
{{- $hosts = concat $hosts (list "localhost" $name $service (print $service ".svc") (print $service ".svc." $.Values.clusterDomain)) }}
{{- end }}
---
{{- if $tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "petcd.metadata" (list $ $suffix) }}
spec:
  secretName: {{ $name }}{{ $suffix }}
  commonName: {{ $name }}{{ $suffix }}
  dnsNames: {{- toYaml $hosts | nindent 4 }}
  usages: [digital signature, key encipherment, server auth, client auth]
  issuerRef: {{- toYaml $tls.issuerRef | nindent 4 }}
{{- else }}
{{- $ca := genCAWithKey (printf "%s %s CA" $name $use) 3650 (genPrivateKey "ecdsa") }}
{{- $pair := genSignedCertWithKey (print $name $suffix) nil $hosts 3650 $ca (genPrivateKey "ecdsa") }}
{{- $data := dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $pair.Cert) "tls.key" (b64enc $pair.Key) }}
{{ include "petcd.generatedSecret" (list $ $suffix $data) }}
{{- end }}
{{- end }}
{{- end }}
