{{- if (.Values.gateway).host }}
{{- if not .Values.gateway.parentRefs }}{{ fail "gateway.host needs gateway.parentRefs" }}{{ end }}
{{- $name := include "conclave.name" . -}}
# A GRPCRoute may not share its host name with an HTTPRoute, so this one carries both. Watches and snapshots have no time limit.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  parentRefs: {{- toYaml .Values.gateway.parentRefs | nindent 4 }}
  hostnames: [{{ .Values.gateway.host | quote }}]
  rules:
    - matches:
        - headers: [{name: Content-Type, value: application/grpc}]
        - headers: [{name: Content-Type, value: application/grpc+proto}]
      backendRefs: [{name: {{ $name }}, port: 8210}]
      timeouts: {request: 0s}
    - backendRefs: [{name: {{ $name }}, port: 8200}]
      timeouts: {request: 0s}
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  targetRefs: [{group: "", kind: Service, name: {{ $name }}}]
  validation:
    hostname: {{ $name }}.{{ .Release.Namespace }}.svc
    caCertificateRefs: [{group: "", kind: ConfigMap, name: {{ .Values.gateway.caConfigMap | default (printf "%s-ca" $name) | quote }}}]
{{- end }}
