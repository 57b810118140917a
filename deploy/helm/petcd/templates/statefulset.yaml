{{- $name := include "petcd.name" . }}
{{- $tls := .Values.tls }}
{{- /* The Secret that is mounted at each /etc/petcd/VOLUME. */}}
{{- $secrets := dict }}
{{- if .Values.auth.enabled }}
{{- $_ := set $secrets "root" (.Values.auth.existingSecret | default (print $name "-root")) }}
{{- end }}
{{- range $use, $each := $tls }}
{{- if $each.enabled }}
{{- $_ := set $secrets (print $use "-tls") ($each.existingSecret | default (printf "%s-%s-tls" $name $use)) }}
{{- end }}
{{- end }}
{{- with .Values.backup.keySecret }}
{{- $_ := set $secrets "backup-key" . }}
{{- end -}}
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
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "petcd.metadata" (list . "") }}
spec:
  replicas: {{ .Values.restore.enabled | ternary 0 (int .Values.replicaCount) }}
  serviceName: {{ $name }}-members
  # After an outage, no pod is ready until a majority runs, so the pods must not wait for each other.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{ include "petcd.label" . }}
  template:
    metadata:
      labels:
        {{ include "petcd.label" . }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: true
      # A member stops within seconds, unless the quorum needs it.
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      {{- include "petcd.pod" . | nindent 6 }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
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
          {{- include "petcd.container" . | nindent 10 }}
          # An image that is too old rejects this flag. It would ignore a variable, and the password.
          args: [--statefulset-credentials-dir=/var/run/secrets/kubernetes.io/serviceaccount]
          envFrom:
            - configMapRef: {name: {{ $name }}}
          env: {{- include "petcd.env" . | nindent 12 }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # /livez needs no quorum, so an outage of the other members does not restart this member.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            - {name: tmp, mountPath: /tmp}
            {{- range $volume, $_ := $secrets }}
            - {name: {{ $volume }}, mountPath: /etc/petcd/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- if .Values.backup.enabled }}
            - {name: backup, mountPath: /var/backups/petcd}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- range $volume, $secret := $secrets }}
        - name: {{ $volume }}
          secret: {secretName: {{ quote $secret }}}
        {{- end }}
        {{- if .Values.backup.enabled }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ include "petcd.backupClaim" . | quote }}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- include "petcd.storage" .Values.persistence | nindent 8 }}
