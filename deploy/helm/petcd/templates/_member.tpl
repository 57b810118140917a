{{/* The pod template of the StatefulSet. */}}
{{- define "petcd.memberPod" -}}
{{- $name := include "petcd.name" . }}
{{- /* The Secret that is mounted at each /etc/petcd/VOLUME. */}}
{{- $secrets := dict }}
{{- if .Values.auth.enabled }}
{{- $_ := set $secrets "root" (.Values.auth.existingSecret | default (print $name "-root")) }}
{{- end }}
{{- range $use, $each := .Values.tls }}
{{- if $each.enabled }}
{{- $_ := set $secrets (print $use "-tls") ($each.existingSecret | default (printf "%s-%s-tls" $name $use)) }}
{{- end }}
{{- end }}
{{- with .Values.backup.keySecret }}
{{- $_ := set $secrets "backup-key" . }}
{{- end -}}
metadata:
  labels:
    {{ include "petcd.label" . }}
    {{- with .Values.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .Values.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  serviceAccountName: {{ $name }}
  automountServiceAccountToken: true
  # A member stops within seconds, unless the quorum needs it.
  terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
  {{- include "petcd.pod" . | nindent 2 }}
  {{- with .Values.topologySpreadConstraints }}
  topologySpreadConstraints: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if not .Values.affinity }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                {{ include "petcd.label" . }}
  {{- end }}
  containers:
    - name: petcd
      {{- include "petcd.container" . | nindent 6 }}
      # An image that is too old rejects this flag. It would ignore a variable, and the password.
      args: [--statefulset-credentials-dir=/etc/petcd/statefulset]
      envFrom:
        - configMapRef: {name: {{ $name }}}
      env: {{- include "petcd.env" . | nindent 8 }}
        {{- range .Values.extraEnv }}
        {{- $isText := has (kindOf .value) (list "string" "invalid") }}
        {{- ternary . (set (deepCopy .) "value" (toJson .value)) $isText | list | toYaml | nindent 8 }}
        {{- end }}
      ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
      # /livez needs no quorum, so an outage of the other members does not restart this member.
      # A frozen member restarts within the grace period of a member that waits for it.
      livenessProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 10
        failureThreshold: 5
        terminationGracePeriodSeconds: 5
      readinessProbe:
        httpGet: {path: /readyz, port: metrics}
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 3
      volumeMounts:
        - {name: data, mountPath: /var/lib/etcd}
        - {name: tmp, mountPath: /tmp}
        - {name: statefulset, mountPath: /etc/petcd/statefulset, readOnly: true}
        {{- range $volume, $_ := $secrets }}
        - {name: {{ $volume }}, mountPath: /etc/petcd/{{ $volume }}, readOnly: true}
        {{- end }}
        {{- if .Values.backup.enabled }}
        - {name: backup, mountPath: /var/backups/petcd}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    - name: statefulset
      projected:
        sources:
          - serviceAccountToken: {path: token, expirationSeconds: 3600}
          - configMap: {name: kube-root-ca.crt}
          - configMap: {name: {{ $name }}}
          - downwardAPI:
              items: [{path: namespace, fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}]
    {{- range $volume, $secret := $secrets }}
    - name: {{ $volume }}
      secret: {secretName: {{ quote $secret }}}
    {{- end }}
    {{- if .Values.backup.enabled }}
    - name: backup
      persistentVolumeClaim: {claimName: {{ include "petcd.backupClaim" . | quote }}}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}
