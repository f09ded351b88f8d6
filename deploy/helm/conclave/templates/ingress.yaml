{{- if (.Values.ingress).host }}
{{- $name := include "conclave.name" . }}
{{- $in := .Values.ingress }}
{{- /* Controllers choose the backend's protocol for each Ingress. The path type Prefix would match only whole segments. */}}
{{- range list
  (dict "name" $name "port" "https" "protocol" "HTTPS" "type" "Prefix" "paths" (list "/") "user" $in.annotations)
  (dict "name" (printf "%s-grpc" $name) "port" "api" "protocol" "GRPCS" "type" "ImplementationSpecific" "paths" (list "/conclave.v1." "/grpc.") "user" $in.grpcAnnotations) }}
{{- $route := . }}
{{- $nginx := dict }}
{{- /* Without the last three, nginx would reject a snapshot, or buffer secrets on its disk. */}}
{{- range $key, $value := dict "backend-protocol" .protocol "proxy-body-size" "0" "proxy-request-buffering" "off" "proxy-buffering" "off" }}
{{- $_ := set $nginx (printf "nginx.ingress.kubernetes.io/%s" $key) $value }}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ .name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "conclave.labels" $ | nindent 4 }}
  annotations: {{- include "conclave.mergeMap" (dict "chart" $nginx "user" .user "strings" true) | nindent 4 }}
spec:
  {{- with $in.className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  tls:
    - hosts: [{{ $in.host | quote }}]
      secretName: {{ $in.tlsSecret | default (printf "%s-tls" $name) | quote }}
  rules:
    - host: {{ $in.host | quote }}
      http:
        paths:
          {{- range .paths }}
          - path: {{ . }}
            pathType: {{ $route.type }}
            backend: {service: {name: {{ $name }}, port: {name: {{ $route.port }}}}}
          {{- end }}
{{- end }}
{{- end }}
