# The values of the Flotilla chart, with their defaults. See docs/operating/deploying.md#kubernetes.

# Required: the output of `uuidgen`. Never change it after the first start.
clusterId: ""
# The number of nodes, at least 3. Run `flotilla node remove` before you lower it.
replicas: 3
# Create a cluster if the first three pods have empty volumes. Set it to false for a restored cluster.
initialize: true
# Allow a cluster without TLS or without required authentication. Without the latter, every client has full access.
insecure: false
# Apply a change without comparing it to the running cluster. Set it for one upgrade only.
skipUpgradeChecks: false

image:
  # Build it from deploy/docker/Dockerfile.
  repository: flotilla
  tag: ""
  pullPolicy: IfNotPresent
  # The names of Secrets.
  pullSecrets: []

# A node derives its memory budget from the limit; see docs/operating/sizing.md.
resources:
  requests: { cpu: "1", memory: 3Gi }
  limits: { memory: 3Gi }

# Kubernetes rejects changes to these values after the installation. To grow a volume, edit its claim.
storage:
  size: 20Gi
  # Empty for the default storage class.
  className: ""

zones:
  # "preferred" spreads the pods over zones where possible. With "required", a pod stays pending rather than unbalance them.
  spread: preferred
  # The zone of each pod, in order. If empty, nodes use the pod's zone label, which Kubernetes sets since version 1.35.
  racks: []

# With "preferred", two nodes may share a host and fail together. Use it only for development.
hostAntiAffinity: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
# An existing ServiceAccount, such as one with a role for the archive.
serviceAccountName: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. Empty disables TLS.
  secretName: ""
  # "none" also accepts plaintext, for migrating a running cluster to TLS.
  require: tls

auth:
  # "off", "optional" or "required"; see docs/operating/security.md#authentication.
  mode: "off"
  # A Secret whose key admin.token has the tokens of administrators.
  adminTokenSecretName: ""
  # An OpenID provider whose tokens are also accepted.
  openid:
    issuer: ""
    audience: ""

listeners:
  # Port 9092.
  kafka:
    enabled: true
    # Clients without credentials on this port: "refuse", "acls" or "allow". Empty follows auth.mode.
    anonymous: ""
    # "off", "optional", "required" or "mutual". Empty follows tls.require. Plaintext and "allow" require insecure=true.
    tls: ""
  # Port 7801: the console, the HTTP API and the schema registry.
  web:
    enabled: true
    # Host names that requests may use besides those of the Service, such as that of an Ingress.
    hosts: []
  # A load balancer for each pod, for Kafka clients on port 29092 and for gRPC clients with forwarding on port 7401.
  external:
    # Clients reach the pod RELEASE-N at RELEASE-N.DOMAIN. Empty disables the listener.
    domain: ""
    # Annotations of each Service.
    annotations: {}
    # The CIDR ranges of clients. Empty admits all.
    sourceRanges: []

# Continuous backup and tiered storage; see docs/operating/archive.md.
archive:
  # "s3://bucket/prefix". Empty disables the archive.
  url: ""
  # Empty for AWS.
  endpoint: ""
  region: ""
  # A Secret whose key credentials has the lines aws_access_key_id = ... and aws_secret_access_key = ...
  # If empty, nodes use the role of their ServiceAccount or instance.
  credentialsSecretName: ""

# While `from` is set, no node runs, and a Job restores the archive to the volume of the first pod.
restore:
  # The archive.url of the lost cluster.
  from: ""
  # Further arguments of `flotilla-server restore`, such as ["--at", "-1h"].
  arguments: []

monitoring:
  # Resources of the Prometheus Operator.
  prometheus:
    podMonitor: false
    # The content of deploy/prometheus/alerts.yml, passed with --set-file.
    rules: ""
    # The labels by which your Prometheus selects these resources.
    labels: {}
  # Dashboards for Grafana's sidecar by name, passed with --set-file.
  dashboards: {}
  traces:
    # An OTLP collector, such as "http://jaeger.monitoring:4317".
    endpoint: ""
    sampleRatio: 0
    # The URL of the Jaeger UI, for links from the console.
    jaegerUrl: ""

networkPolicy:
  enabled: true

# Any other setting of deploy/config/node.toml, such as { limits.connections: 8192 }. These override the values above.
settings: {}
# Further entries of the container's `env`, such as settings from a Secret.
extraEnv: []
# Further volumes and mounts, such as the CA of a collector.
extraVolumes: []
extraVolumeMounts: []
