{{- if (.Values.networkPolicy).enabled }}
{{- if and (.Values.site).join (not .Values.networkPolicy.sites) }}{{ fail "site.join needs networkPolicy.sites, or the other site cannot reach the pods" }}{{ end -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "conclave.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "conclave.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Nodes join through the API port.
    - ports: [{port: 8201}, {port: 8202}, {port: 8202, protocol: UDP}, {port: 8210}]
      from:
        - podSelector:
            matchLabels: {{- include "conclave.selector" . | nindent 14 }}
        {{- with .Values.networkPolicy.sites }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    - ports: [{port: 8200}, {port: 8210}{{ if .Values.metrics.enabled }}, {port: 9102}{{ end }}]
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if (.Values.pki).enabled }}
    # Everyone who verifies a certificate needs its CRL.
    - ports: [{port: 8203}]
    {{- end }}
{{- end }}
