{{- if .Values.metrics.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "petcd.metadata" (list . "") }}
    {{- with .Values.metrics.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{ include "petcd.label" . }}
  podMetricsEndpoints:
    - port: metrics
{{- end }}
{{- if .Values.metrics.prometheusRule.enabled }}
{{- $job := printf `job="%s/%s"` .Release.Namespace (include "petcd.name" .) }}
{{- $spec := .Files.Get "alerts.yaml" | replace `job=~".+"` $job | fromYaml }}
{{- $_ := set (first (first $spec.groups).rules) "expr" (printf "up{%s}" $job) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "petcd.metadata" (list . "") }}
    {{- with .Values.metrics.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
