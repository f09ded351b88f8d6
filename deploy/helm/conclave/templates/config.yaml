apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "conclave.name" . }}-config
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
data:
  # Where a pod that starts looks for the cluster.
  join-addresses: {{ include "conclave.addresses" . | quote }}
  node.hcl: |
    # Further settings of the nodes. In the plain manifests, remove an argument of the pods to set it here.
    {{- with .Values.config }}
    {{- . | nindent 4 }}
    {{- end }}
