# It has no rights: the nodes never talk to Kubernetes.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "conclave.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
