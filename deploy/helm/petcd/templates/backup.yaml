{{- if and .Values.backup.enabled (not .Values.backup.existingClaim) -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata: # Without the members' label, so that deleting their claims by label spares the backup.
  name: {{ include "petcd.backupClaim" . }}
  namespace: {{ .Release.Namespace | quote }}
  {{- include "petcd.keep" . | nindent 2 }}
spec:
  accessModes: [ReadWriteMany]
  {{- $existing := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (include "petcd.backupClaim" .) }}
  {{- include "petcd.storage" (list . .Values.backup $existing) | nindent 2 }}
{{- end }}
