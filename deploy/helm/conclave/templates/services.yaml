# For clients: the ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "conclave.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "conclave.selector" . | nindent 4 }}
  ports:
    - {name: https, port: 8200, targetPort: https}
    {{- if (.Values.gateway).host }}
    # Otherwise most gateways send HTTP/1.1, which cannot carry gRPC. The BackendTLSPolicy adds TLS.
    - {name: api, port: 8210, targetPort: api, appProtocol: {{ .Values.gateway.appProtocol | default "kubernetes.io/h2c" | quote }}}
    {{- else }}
    - {name: api, port: 8210, targetPort: api}
    {{- end }}
---
# For nodes, key holders and Prometheus: a DNS name for each pod, even while it is sealed or uninitialised.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "conclave.name" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "conclave.selector" . | nindent 4 }}
  ports:
    - {name: https, port: 8200, targetPort: https}
    - {name: api, port: 8210, targetPort: api}
    - {name: peer, port: 8201, targetPort: peer}
    {{- if .Values.metrics.enabled }}
    - {name: metrics, port: 9102, targetPort: metrics}
    {{- end }}
{{- if (.Values.pki).enabled }}
---
# For verifiers: CA certificates, CRLs and OCSP. It is separate, so that it can be exposed without the APIs.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "conclave.name" . }}-pki
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  type: {{ .Values.pki.serviceType | default "ClusterIP" }}
  selector: {{- include "conclave.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 80, targetPort: pki}
{{- end }}
