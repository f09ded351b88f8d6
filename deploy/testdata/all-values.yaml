# Every value of the chart, set to something else than its default.
nameOverride: secrets
image:
  repository: registry.example.org/team/conclave
  tag: "1.2"
  digest: sha256:0000000000000000000000000000000000000000000000000000000000000000
  pullPolicy: Always
  pullSecrets: [{name: registry}]
replicas: 5
storage: {size: 50Gi, className: fast}
unseal: {keySecret: key}
site: {name: dr, join: ["main.example.org:8210"], domain: dr.example.org}
joinSecret: token
networkPolicy: {enabled: true, sites: [{ipBlock: {cidr: 10.1.0.0/16}}], clients: [{namespaceSelector: {}}]}
config: |
  log {
    format = "json"
  }
extraEnv: [{name: CONCLAVE_LOG_LEVEL, value: debug}]
extraVolumes: [{name: tls, secret: {secretName: tls}}]
extraVolumeMounts: [{name: tls, mountPath: /run/tls, readOnly: true}]
extraContainers:
  - name: beside
    image: registry.example.org/beside:1
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
service: {type: LoadBalancer, annotations: {example.org/internal: "true"}}
serviceAccount: {reviewTokens: true, annotations: {example.org/role: conclave}}
metrics: {enabled: false}
pki: {enabled: true, url: "http://pki.example.org", serviceType: LoadBalancer}
antiAffinity: preferred
resources: {limits: {memory: 2Gi}}
stopDelaySeconds: 20
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
clusterDomain: example.org
podAnnotations: {example.org/team: platform}
podLabels: {team: platform}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: system-cluster-critical
