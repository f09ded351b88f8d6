# docs/operations/helm.md says how to install the chart and initialise the cluster.

# Override the chart's name, and the name of all objects. Do not change them later: the volumes are named after them.
nameOverride: ""
fullnameOverride: ""

image:
  # The repository to which you pushed the image built from the Dockerfile.
  repository: registry.example.org/conclave
  # Default: the version of the chart.
  tag: ""
  # Instead of the tag: sha256:…
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# 1, 3, 5 or 7. 3 tolerate the loss of one node, 5 the loss of two.
replicas: 3

storage:
  # To raise it later, see docs/operations/kubernetes-runbooks.md.
  size: 10Gi
  # Default: that of the Kubernetes cluster.
  className: ""

audit:
  # Compresses closed audit files. Default: true for a new release; an upgrade keeps what the release has.
  compress: null
  # With a size, each pod has a second volume for its audit log. This cannot be added or removed later.
  storage:
    size: ""
    className: ""

# Names of pods that do not start their node after their next restart, so that you can repair their data with "kubectl exec".
maintenance: []

# The number of a release revision that may replace pods although that risks the quorum. A refused upgrade prints it.
forceRevision: 0

unseal:
  # A Secret whose field "key" has 32 random bytes. It auto-unseals a pod after a restart.
  keySecret: ""

# For a cluster in several sites, each with its own release.
site:
  # A node keeps its site for life. Existing nodes are in "main". With a name, the sealed pods of a standby site count as ready.
  name: ""
  # The API addresses (HOST:PORT) of another site's nodes. With these, the pods join that cluster, and never create one.
  join: []
  # The other sites reach each pod as POD-NAME.DOMAIN. Default: the name of the Service for nodes, in clusterDomain.
  domain: ""

# The Secret whose field "token" has the join token. Default: the name of all objects, followed by -join.
joinSecret: ""

# Restricts connections to the pods. Both lists take what a NetworkPolicy has under "from".
networkPolicy:
  enabled: false
  # The nodes of other sites, such as {ipBlock: {cidr: 10.2.0.0/16}}. Only they and this release's pods reach the peer and gossip ports.
  sites: []
  # Who else reaches the APIs and the metrics. Default: everyone.
  clients: []

# Any other settings of a node, as in its configuration file, such as a block "unseal" or "audit".
# The chart sets the addresses, the data directory, the node's name and how it joins, unless you set them here or in extraEnv.
config: ""

# For the files and variables that such settings name, and for sidecars.
# A variable or volume with the name of one of the chart's, or a mount at the same path, replaces it.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
extraContainers: []

# The Service for clients, which selects the ready pods.
service:
  type: ClusterIP
  annotations: {}

# The URL that invitations, CI workflows and SSO redirects use. Default: https:// and the host of the gateway or the ingress.
publicURL: ""

# Either serves the web UI, HTTP and gRPC under one host name. The proxy terminates TLS, so it can read secrets.
ingress:
  # With a host, the chart creates the Ingresses NAME and NAME-grpc.
  host: ""
  className: ""
  # The Secret with the host's certificate. Default: NAME-tls.
  tlsSecret: ""
  # For the first and the second Ingress. They replace the chart's, which are for ingress-nginx.
  annotations: {}
  grpcAnnotations: {}
gateway:
  # With a host, the chart creates an HTTPRoute and a BackendTLSPolicy.
  host: ""
  # HTTPS listeners, such as {name: public, namespace: gateways, sectionName: https}.
  parentRefs: []
  # The ConfigMap whose field "ca.crt" verifies the nodes. Default: NAME-ca.
  caConfigMap: ""
  # The appProtocol of the Service's gRPC port, which makes the gateway use HTTP/2. Default: kubernetes.io/h2c.
  appProtocol: ""

serviceAccount:
  # For example, the cloud IAM role for auto-unseal with a KMS.
  annotations: {}
  # Gives the nodes a token, and the permissions that the kubernetes auth method needs in this cluster: to review tokens, and to get
  # service accounts, pods and namespaces.
  reviewTokens: false

# Serves CA certificates, CRLs and OCSP over plain HTTP, to everyone, through the Service NAME-pki.
pki:
  enabled: false
  # Where verifiers reach that Service; "conclave pki init" puts it into certificates. Default: its name in the cluster.
  url: ""
  serviceType: ClusterIP

# Prometheus scrapes port 9102 without a token, even on sealed pods.
metrics:
  enabled: true
  # For the Prometheus Operator, instead of the annotations prometheus.io/scrape and prometheus.io/port.
  podMonitor:
    enabled: false
    # The labels that your Prometheus's podMonitorSelector matches, such as release: kube-prometheus-stack.
    labels: {}
    # Default: that of Prometheus.
    interval: ""

# required: never two pods on one machine. preferred: for trials with fewer machines than pods.
antiAffinity: required

resources:
  requests:
    cpu: 250m
    memory: 512Mi

# How long a terminating pod keeps serving, so that all Services and load balancers have dropped it.
stopDelaySeconds: 5

# On OpenShift, which assigns the IDs itself, set all three to null.
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532

clusterDomain: cluster.local
# These replace the chart's entries with the same keys.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
