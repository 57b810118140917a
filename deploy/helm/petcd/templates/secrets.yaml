{{- $name := include "petcd.name" . }}
{{- $generatedClient := dict }}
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
{{- else }}
{{- $hosts = append $hosts (printf "%s.%s.svc" (include "petcd.peerOnlyName" $) $.Release.Namespace) }}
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
  {{- /* A joining member presents the client port's certificate only with mutual TLS. */}}
  {{- $isMutual := or (eq $use "peer") $tls.requireCertificate (contains "ETCD_TRUSTED_CA_FILE" (toYaml $.Values.extraEnv)) }}
  usages: [digital signature, key encipherment, server auth{{ if $isMutual }}, client auth{{ end }}]
  issuerRef: {{- toYaml $tls.issuerRef | nindent 4 }}
{{- else }}
{{- $ca := genCAWithKey (printf "%s %s CA" $name $use) 3650 (genPrivateKey "ecdsa") }}
{{- $pair := genSignedCertWithKey (print $name $suffix) nil $hosts 3650 $ca (genPrivateKey "ecdsa") }}
{{- $data := dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $pair.Cert) "tls.key" (b64enc $pair.Key) }}
{{- $secret := include "petcd.generatedSecret" (list $ $suffix $data) }}
{{ $secret }}
{{- if eq $use "client" }}
{{- $generatedClient = fromYaml $secret }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if .Values.tls.client.enabled }}
---
# The CA that clients need, without a key. The members add a CA that the chart has not generated.
apiVersion: v1
kind: ConfigMap
{{ include "petcd.metadata" (list . "-client-ca") }}
{{- with $generatedClient }}
{{- /* Without `lookup`, every rendering has another CA, which must not replace the first. */}}
{{- if .immutable }}
immutable: true
{{- end }}
data:
  ca.crt: {{ get .data "ca.crt" | b64dec | quote }}
{{- end }}
{{- end }}
