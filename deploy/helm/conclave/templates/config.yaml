apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "conclave.name" . }}-config
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
data:
  node.hcl: |
    # Further settings of the nodes. The arguments of the pods win over these.
    {{- with .Values.config }}
    {{- . | nindent 4 }}
    {{- end }}
