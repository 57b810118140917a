{{- if .Values.restore.enabled }}
{{- $name := include "petcd.name" . }}
{{- $restore := .Values.restore }}
{{- $url := include "petcd.url" (list . "peer" (print $name "-0")) -}}
# The StatefulSet uses an existing claim with this name for pod 0. The other pods join that member.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{ include "petcd.label" . }}
  {{- include "petcd.keep" . | nindent 2 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- include "petcd.dataStorage" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
{{ include "petcd.metadata" (list . "-restore") }}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- include "petcd.pod" . | nindent 6 }}
      containers:
        - name: restore
          {{- include "petcd.container" . | nindent 10 }}
          args:
            {{- if $restore.snapshot }}
            - etcdutl
            - snapshot
            - restore
            - {{ print "/var/backups/petcd/" $restore.snapshot | quote }}
            - --bump-revision=1000000000
            - --mark-compacted
            {{- else }}
            - petcd
            - backup
            - restore
            - {{ print "/var/backups/petcd/" ($restore.directory | default $name) | quote }}
            {{- if .Values.backup.keySecret }}
            - --key-file=/etc/petcd/backup-key/key
            {{- end }}
            {{- end }}
            - --data-dir=/var/lib/etcd/data
            - --name={{ $name }}-0
            - --initial-advertise-peer-urls={{ $url }}
            - --initial-cluster={{ $name }}-0={{ $url }}
            - --initial-cluster-token=$(POD_UID)
            - --require-auth={{ .Values.auth.enabled }}
            {{- range $restore.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: NAMESPACE, value: {{ .Release.Namespace | quote }}}
            - name: POD_UID
              valueFrom:
                fieldRef: {fieldPath: metadata.uid}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            - {name: tmp, mountPath: /tmp}
            - {name: backup, mountPath: /var/backups/petcd, readOnly: true}
            {{- if .Values.backup.keySecret }}
            - {name: backup-key, mountPath: /etc/petcd/backup-key, readOnly: true}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
        - name: backup
          persistentVolumeClaim:
            claimName: {{ $restore.existingClaim | default (include "petcd.backupClaim" .) | quote }}
        {{- with .Values.backup.keySecret }}
        - name: backup-key
          secret: {secretName: {{ quote . }}}
        {{- end }}
{{- end }}
