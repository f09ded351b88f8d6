# Machines are drained one pod at a time, and only while all other pods are unsealed.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "conclave.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "conclave.selector" . | nindent 6 }}
