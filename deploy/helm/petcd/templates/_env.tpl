{{/* The variables that the chart sets in a member's container. */}}
{{- define "petcd.env" -}}
{{- $name := include "petcd.name" . }}
{{- $tls := .Values.tls }}
{{- $join := list }}
{{- range include "petcd.initialMembers" . | int | until }}
{{- $join = append $join (include "petcd.url" (list $ "client" (printf "%s-%d" $name .))) }}
{{- end -}}
- name: NAMESPACE
  valueFrom:
    fieldRef: {fieldPath: metadata.namespace}
- name: ETCD_NAME
  valueFrom:
    fieldRef: {fieldPath: metadata.name}
- {name: ETCD_DATA_DIR, value: /var/lib/etcd/data}
- name: ETCD_LISTEN_CLIENT_URLS
  value: {{ $tls.client.enabled | ternary "https" "http" }}://0.0.0.0:2379
- name: ETCD_LISTEN_PEER_URLS
  value: {{ $tls.peer.enabled | ternary "https" "http" }}://0.0.0.0:2380
- name: ETCD_LISTEN_METRICS_URLS
  value: http://0.0.0.0:2381
- name: ETCD_ADVERTISE_CLIENT_URLS
  value: {{ include "petcd.url" (list . "client" "$(ETCD_NAME)") }}
- name: ETCD_INITIAL_ADVERTISE_PEER_URLS
  value: {{ include "petcd.url" (list . "peer" "$(ETCD_NAME)") }}
- name: ETCD_JOIN
  value: {{ join "," $join }}
- name: ETCD_BOOTSTRAP_EXPECT
  valueFrom:
    configMapKeyRef: {name: {{ $name }}, key: BOOTSTRAP_EXPECT_OVERRIDE, optional: true}
{{- if .Values.auth.enabled }}
- name: ETCD_INITIAL_ROOT_PASSWORD_FILE
  value: /etc/petcd/root/{{ empty .Values.auth.existingSecret | ternary "password" .Values.auth.existingSecretKey }}
{{- end }}
{{- if $tls.peer.enabled }}
- {name: ETCD_PEER_CERT_FILE, value: /etc/petcd/peer-tls/tls.crt}
- {name: ETCD_PEER_KEY_FILE, value: /etc/petcd/peer-tls/tls.key}
- {name: ETCD_PEER_TRUSTED_CA_FILE, value: /etc/petcd/peer-tls/ca.crt}
- {name: ETCD_PEER_CLIENT_CERT_AUTH, value: "true"}
# DNS lags behind a pod's address, so peers are checked by their certificate's name.
- {name: ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION, value: "true"}
- name: ETCD_PEER_CERT_ALLOWED_HOSTNAME
  {{- if $tls.peer.issuerRef }}
  value: {{ include "petcd.peerOnlyName" . }}.$(NAMESPACE).svc
  {{- else }}
  value: {{ $name }}-0.{{ $name }}-members.$(NAMESPACE).svc
  {{- end }}
{{- end }}
{{- if $tls.client.enabled }}
- {name: ETCD_CERT_FILE, value: /etc/petcd/client-tls/tls.crt}
- {name: ETCD_KEY_FILE, value: /etc/petcd/client-tls/tls.key}
- {name: ETCD_JOIN_TRUSTED_CA_FILE, value: /etc/petcd/client-tls/ca.crt}
{{- end }}
{{- if $tls.client.requireCertificate }}
- {name: ETCD_TRUSTED_CA_FILE, value: /etc/petcd/client-tls/ca.crt}
- {name: ETCD_CLIENT_CERT_AUTH, value: "true"}
{{- end }}
{{- with .Values.autoCompactionMode }}
- {name: ETCD_AUTO_COMPACTION_MODE, value: {{ . }}}
{{- end }}
{{- with toJson .Values.autoCompactionRetention | trimAll `"` | trimPrefix "null" }}
- {name: ETCD_AUTO_COMPACTION_RETENTION, value: {{ quote . }}}
{{- end }}
{{- if .Values.backup.enabled }}
- {name: ETCD_BACKUP_DIR, value: /var/backups/petcd/{{ $name }}}
{{- with .Values.backup.retention }}
- {name: ETCD_BACKUP_RETENTION, value: {{ quote . }}}
{{- end }}
{{- if .Values.backup.keySecret }}
- {name: ETCD_BACKUP_KEY_FILE, value: /etc/petcd/backup-key/key}
{{- end }}
{{- end }}
{{- end -}}

{{/*
The peer certificate's name that the client port's certificate lacks, also if one CA signs both. The
name has two labels before the members' domain, so the wildcard in both certificates does not match.
*/}}
{{- define "petcd.peerOnlyName" -}}
peers.only.{{ include "petcd.name" . }}-members
{{- end -}}
