# For clients. Routes to the ready members.
apiVersion: v1
kind: Service
{{ include "petcd.metadata" (list . "") }}
  {{- with (.Values.service).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with (.Values.service).type }}
  type: {{ . }}
  {{- end }}
  selector:
    {{ include "petcd.label" . }}
  ports:
    - name: client
      port: {{ include "petcd.servicePort" . }}
      targetPort: client
      {{- with ((.Values.service).nodePorts).client }}
      nodePort: {{ int . }}
      {{- end }}
---
# Gives each pod a stable DNS name.
apiVersion: v1
kind: Service
{{ include "petcd.metadata" (list . "-members") }}
spec:
  clusterIP: None
  # A member becomes ready only after it has reached the others by these names.
  publishNotReadyAddresses: true
  selector:
    {{ include "petcd.label" . }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    - {name: metrics, port: 2381, targetPort: metrics}
