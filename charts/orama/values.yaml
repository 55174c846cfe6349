# Values for an Orama cluster. values.schema.json validates them and rejects unknown keys.

# Number of members (nodes that store data). 1 is a complete platform, and 3 or more tolerate the loss of a node. 0
# stops all pods and keeps their data, for example to back up the volumes. Scaling up restarts no pod. On a
# scale-down, the removed pods first move their data to the other members, which may take a while. A pod that is
# killed before it has finished stays a member: keep its volume, and scale up again.
replicas: 1

cluster:
  # Nodes connect on port 4001 and authenticate each other with the key `cluster-secret`. false runs a standalone node
  # without that port and key.
  enabled: true
  # Number of nodes that must find each other to bootstrap the cluster; ignored afterwards. 0 means `replicas`. Do not
  # set it below the number that bootstrapped the cluster, or an isolated new pod could create a second cluster.
  bootstrapExpect: 0
  # DNS domain of the Kubernetes cluster.
  domain: cluster.local
  # Number of Raft groups that hold the databases in a new cluster. `orama cluster data-groups` adds more later.
  dataGroups: 4
  # Time until the replicas of an unreachable node are recreated on other members.
  replaceAfter: 5m
  # true takes a pod out of the Service while it cannot reach a quorum. If the whole cluster loses its quorum, the
  # Service then has no endpoints, and functions that need no database are unreachable too.
  readyNeedsQuorum: false
  # true allows starting from `replicas: 0` with several members fewer than before. Use it only if those members had
  # already left the cluster. Otherwise two of them may hold two of the three replicas of a database, which is then
  # lost.
  shrinkAtOnce: false
  # With `replicas: 0`, the number of members that were stopped. Needed only if you render manifests without access to
  # the cluster (`helm template`, Argo CD).
  stoppedMembers: 0
  # true lets `helm upgrade` change the pods while a member is down. Without admissionPolicy, the rolling update then
  # stops a second member, which can take the quorum away.
  upgradeWhileDegraded: false

# ValidatingAdmissionPolicies that pause a rolling update while a member is down, and guard the start after
# `replicas: 0`. They also work with Argo CD. Needs Kubernetes 1.30, and permission to create cluster-scoped objects.
admissionPolicy:
  enabled: false

# Stateless nodes that only run functions. They need no volumes, and share the Service with the members unless
# service.workersOnly is set. See "Workers" in docs/operations/cluster.md.
workers:
  enabled: false
  # Number of workers when autoscaling is off. null leaves it to another autoscaler, such as KEDA.
  replicas: 2
  # Needs the Kubernetes metrics server.
  autoscaling:
    enabled: true
    minReplicas: 1
    maxReplicas: 10
    # Target average utilization of the node's container, in percent of its requests. 0 disables that metric; one must stay.
    cpuPercent: 70
    memoryPercent: 0
    # Target number of queued invocations per worker; 0 disables it. Needs a custom metrics adapter that exposes the
    # pod metric orama_invocations_queued.
    waitingCalls: 0
    # Target of orama_saturation_ratio, which covers CPU, concurrency slots, memory and connections; 0 disables it. Needs
    # a custom metrics adapter. At most 85, because the ratio ends at 100 and the autoscaler ignores small deviations.
    saturationPercent: 0
    # More entries for the `metrics` of the HorizontalPodAutoscaler.
    extraMetrics: []
    # Scaling behavior, as in a HorizontalPodAutoscaler.
    behavior: {}
  # These four default to the values of the members when empty. If `resources` names no CPU, it gets the members' CPU
  # request only for an autoscaler: one that scales on CPU utilization, or another one (`replicas: null`).
  resources: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}

# Lets Kubernetes evict only one member at a time, if there are several. With service.workersOnly, it also keeps half of
# the workers.
podDisruptionBudget:
  enabled: true

image:
  # Image name without a tag.
  repository: orama
  # Defaults to the chart's appVersion.
  tag: ""
  # A digest (sha256:…) pins the image and takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""

secrets:
  # An existing Secret with these keys:
  #   master-key: 32 bytes in base64, or id:base64 pairs separated by commas
  #   admin-token: two tokens separated by a space during a rotation
  #   cluster-secret: unless cluster.enabled is false; two values separated by a comma during a rotation
  # When empty, the chart generates a Secret at the first install and keeps it on upgrade and uninstall.
  #
  # Set this if you render manifests without access to the cluster (`helm template`, Argo CD). Each rendering would
  # generate new keys, and a node that cannot decrypt its data refuses to start.
  existingSecret: ""

# How long a terminating pod still accepts requests. It is no longer ready, but receives traffic until all load
# balancers have noticed.
drainDelaySeconds: 15
# How long running invocations then have to finish. The pod's termination grace period is both durations plus 10
# seconds, and one more hour for a member that may have to move its data.
drainTimeoutSeconds: 30

# Log level (error, warn, info, debug, trace) or a tracing filter.
log: info

# Makes the host ns-NAME.DOMAIN select namespace NAME. Behind an Ingress, also set `settings.public_url`, such as
# https://api.example.com, so that the console links to sites with the right scheme and port.
baseDomain: ""

# The addresses or networks of the ingress controller and of proxies in front of it, such as [10.244.0.0/16]. Nodes take
# the client's address and scheme from their X-Forwarded-For and X-Forwarded-Proto. Rate limits by address need this.
trustedProxies: []

# Makes the nodes serve HTTPS instead of HTTP. See docs/operations/kubernetes.md.
tls:
  # A Secret with tls.crt and tls.key, and ca.crt if the CA is private. A renewal restarts no pod.
  existingSecret: ""
  # The URL for `helm test`, backups and the restore, if the certificate does not cover the names of the Services.
  apiUrl: ""

# Serves the web console on 127.0.0.1:6100 inside each member's pod, for `kubectl port-forward`. No Service exposes it.
# See docs/operations/console.md.
console:
  enabled: false

# An HTTP proxy for the requests of functions, OIDC and push. It must block private addresses. See
# docs/reference/configuration.md.
egressProxy:
  # For example http://proxy.example:3128, without credentials.
  url: ""
  # An existing Secret whose key `auth` holds USER:PASSWORD.
  existingSecret: ""
  # Domains and networks that are reached directly, such as svc.cluster.local.
  noProxy: []

# Other node settings, by their snake_case name. Examples are `max_running: 512`, `database_max_bytes: 4GiB` and
# `egress_allow: "10.96.0.0/12,db.example"` (destinations that functions may reach besides the public Internet). See
# docs/reference/configuration.md.
settings: {}

# Additional environment variables for the container.
extraEnv: []

# Additional volumes, volume mounts and sidecar containers.
extraVolumes: []
extraVolumeMounts: []
extraContainers: []

service:
  type: ClusterIP
  port: 6001
  # Sends clients only to workers, which leaves the members' CPU to the data. Needs at least two workers. The chart's
  # jobs then use a second Service, NAME-members. See "Autoscaling" in docs/operations/kubernetes.md.
  workersOnly: false
  # A second port, without the admin API. 0 means none, or 6002 if `blockAdminApi` needs it.
  publicPort: 0
  # SingleStack, PreferDualStack or RequireDualStack. Uses the cluster's default when empty.
  ipFamilyPolicy: ""
  # For the types NodePort and LoadBalancer: Cluster, or Local, which keeps the client's address.
  externalTrafficPolicy: ""
  annotations: {}

# External access through an Ingress. If baseDomain is set, both `ingress` and `httpRoute` also route the namespace
# hosts. WebSockets need no setting: the nodes send a ping every 30 s, so a proxy never sees them as idle.
ingress:
  enabled: false
  className: ""
  hosts: []
  # Returns 403 for /v1/admin/ on these hosts. See docs/operations/kubernetes.md.
  blockAdminApi: false
  # TLS configuration, as in an Ingress.
  tls: []
  # Configure the controller to allow large uploads (modules, files) and to wait as long as a function may run.
  annotations: {}
# External access through the Gateway API, version 1.2 or newer.
httpRoute:
  enabled: false
  # The Gateways to attach to, as in an HTTPRoute.
  parentRefs: []
  # When empty, matches every host that the Gateway accepts.
  hosts: []
  blockAdminApi: false
  # 0s disables the timeout, since the nodes enforce their own. Uses the Gateway's default when empty.
  requestTimeout: 0s
  annotations: {}
# Configures the Google Cloud load balancer behind `ingress` or `httpRoute`: its health check and its timeout.
gke:
  enabled: false
  # The longest request or WebSocket connection. Replaces httpRoute.requestTimeout.
  timeoutSeconds: 3600
  # The minimum for drainDelaySeconds, because this load balancer takes longer to notice a terminating pod.
  drainDelaySeconds: 40

# A CronJob that runs `orama backup` and prunes old backups. See docs/operations/kubernetes.md.
backup:
  enabled: false
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  # Number of backups to keep.
  keep: 14
  # Also keeps the last backup of this many days, for schedules that run more than once a day.
  keepDaily: 0
  # With metrics.rules, an alert fires when the last successful backup is older than this, or if there has been
  # none for this long.
  alertAfterHours: 26
  # Backup location: either s3://BUCKET/PREFIX or a PersistentVolumeClaim. A restore reads from the same location.
  bucket: ""
  existingClaim: ""
  # A Secret whose keys become environment variables: ORAMA_BACKUP_KEY and, for a bucket, AWS_ACCESS_KEY_ID,
  # AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
  existingSecret: ""
  # A Secret whose key ORAMA_ADMIN_TOKEN holds the token of an operator with the scope `backup`. When empty, backups
  # use the admin token. A restore always uses the admin token.
  tokenSecret: ""
  # The remaining keys apply to the backup pods and to the restore pod.
  resources: {}
  # Their own ServiceAccount, for example with an IAM role for the bucket. By default they use that of the namespace.
  serviceAccount:
    create: false
    # An existing ServiceAccount when `create` is false, or a name for the new ServiceAccount.
    name: ""
    annotations: {}
  podAnnotations: {}
  podLabels: {}
  # Additional environment variables and volumes, for example AWS_CA_BUNDLE and a ConfigMap with a private CA.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

# Restores a backup from the location in `backup` into a new Helm release. Runs only on install, never on upgrade.
restore:
  enabled: false
  # A name from `orama backup list`. Defaults to the newest backup.
  from: ""
  # For drills: shares no API key or signing key with the original cluster. The Job's log shows the new API keys.
  newKeys: false

# The pod of `helm test`.
test:
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {cpu: 500m, memory: 256Mi}

persistence:
  # Volume size per member. Each database has up to three replicas. A replica needs the size of the database, a
  # write-ahead log, its history, and up to three snapshot copies; see "Disk space" in docs/operations/sizing.md. A
  # database is limited to 1 GiB by default (settings: database_max_bytes).
  #
  # Changing this value is not enough once the chart is installed; see "Resizing volumes" in
  # docs/operations/kubernetes.md. Most storage classes can expand a volume, and none can shrink it.
  size: 10Gi
  # Uses the cluster's default storage class when empty.
  storageClass: ""
  accessModes: [ReadWriteOnce]
  annotations: {}

serviceAccount:
  create: true
  # An existing ServiceAccount when `create` is false, or a name for the new ServiceAccount.
  name: ""
  annotations: {}

metrics:
  # Adds prometheus.io/* annotations to the pods.
  scrape: true
  # An existing Secret whose key `token` shows a scraper the names of tenants, instead of pseudonyms. When empty, the chart
  # generates one, unless secrets.existingSecret is set.
  existingSecret: ""
  # A PodMonitor and alert rules for the Prometheus Operator. Set `labels` if it selects resources by label.
  podMonitor:
    enabled: false
    labels: {}
  rules:
    enabled: false
    labels: {}
    # Labels for every alert. An AlertmanagerConfig gets only alerts whose label `namespace` is its own namespace.
    alertLabels: {}
    # The URL of the manual's directory, such as https://git.example/orama/blob/main/docs, for the alerts' runbook_url.
    docsUrl: ""
  # Dashboards as ConfigMaps, which Grafana's sidecar discovers by label.
  dashboards:
    enabled: false
    labels: {grafana_dashboard: "1"}

# Exports traces and function logs by OTLP/HTTP, from members and workers. Other OTEL_* variables go in extraEnv. See
# docs/operations/opentelemetry.md.
openTelemetry:
  # Base URL of the collector, such as http://collector.monitoring:4318. Nothing is exported when empty.
  endpoint: ""
  # An existing Secret whose key `headers` holds the request headers, as name=value,name=value.
  existingSecret: ""
  traces: true
  logs: true
  # traceidratio, or parentbased_traceidratio, which lets a client's `traceparent` header decide.
  sampler: traceidratio
  # The share of requests that is traced, from 0 to 1.
  sampleRatio: 0.1

# Restricts port 4001 to Orama's own pods, if the cluster's network plugin enforces policies.
networkPolicy:
  enabled: false
  # Sources that may scrape metrics, as in the `from` of a NetworkPolicy. Allows all sources when empty.
  metricsFrom: []

resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    # Of 2Gi, about 1.1 GiB is the budget for running functions (up to 256 MiB each), compilers and request bodies.
    # Invocations beyond the budget are forwarded, queued or rejected. See "Memory" in docs/operations/sizing.md.
    memory: 2Gi

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
# When empty, the pods are spread over machines as far as possible.
affinity: {}
# When empty, the pods are spread over zones as far as possible.
topologySpreadConstraints: []
priorityClassName: ""

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
