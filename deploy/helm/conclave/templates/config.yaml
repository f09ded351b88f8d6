apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "conclave.name" . }}-config
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
data: {{- include "conclave.config" . | nindent 2 }}
