# Value names follow Bitnami's Kafka chart where the meaning is the same. See docs/operate/kubernetes.md.

# 22 characters of URL-safe base64. Empty generates an id and keeps it in the Secret NAME-kraft.
clusterId: ""
# A Secret with the id under the key cluster-id.
existingKraftSecret: ""

controller:
  # 1, 3 or 5. It can grow with autoJoin, and cannot shrink.
  replicaCount: 1
  # Lets new controllers join an installed cluster. Turn it on in one upgrade, and raise replicaCount in the next.
  autoJoin: false
  # If false, each controller is also a broker. This cannot change after installation.
  controllerOnly: false
  # Configs for this pool, on top of the shared `config`.
  config: {}
  persistence:
    enabled: true
    # For an installed release, see docs/operate/kubernetes.md#enlarge-a-volume.
    size: 10Gi
    storageClass: ""
    accessModes: [ReadWriteOnce]
    # Whether to Retain or Delete the volumes when the release is uninstalled or scaled down.
    retentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  # A second volume, for log.journal.dir. It shares the access modes and retention policy of `persistence`.
  # For an installed release, see docs/operate/kubernetes.md#journal-volume.
  journal: { enabled: false, size: 5Gi, storageClass: "" }
  resources:
    requests: { cpu: 250m, memory: 256Mi }
    limits: { memory: 1Gi }
  nodeSelector: {}
  tolerations: []
  # soft prefers, and hard requires, one pod per Kubernetes node. `affinity` replaces it.
  podAntiAffinityPreset: soft
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraEnvVars: []
  extraVolumes: []
  extraVolumeMounts: []
  initContainers: []
  sidecars: []
  # The first two ask /healthz, which also responds while a node recovers its logs or waits for a quorum. The third asks
  # /readyz, and paces a rolling restart. It also takes successThreshold.
  startupProbe: { enabled: true, initialDelaySeconds: 0, periodSeconds: 1, timeoutSeconds: 10, failureThreshold: 600 }
  livenessProbe: { enabled: true, initialDelaySeconds: 0, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 12 }
  readinessProbe: { enabled: true, initialDelaySeconds: 0, periodSeconds: 2, timeoutSeconds: 10, failureThreshold: 5 }
  # A complete probe that replaces the one above.
  customStartupProbe: {}
  customLivenessProbe: {}
  customReadinessProbe: {}

# Brokers that are not controllers. Keys without a comment work as under `controller`.
broker:
  replicaCount: 0
  # The first broker's node id and pod ordinal. The chart owns every id from here on.
  minId: 100
  drain:
    # When hooks drain and unregister the brokers beyond replicaCount: auto (in an upgrade that lowers it), always
    # (in every upgrade and rollback; for tools that use `helm template`) or never.
    hook: auto
  config: {}
  # Like the top-level existingConfigmap, for this pool.
  existingConfigmap: ""
  persistence:
    enabled: true
    size: 10Gi
    storageClass: ""
    accessModes: [ReadWriteOnce]
    retentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  journal: { enabled: false, size: 5Gi, storageClass: "" }
  resources:
    requests: { cpu: 250m, memory: 256Mi }
    limits: { memory: 1Gi }
  nodeSelector: {}
  tolerations: []
  podAntiAffinityPreset: soft
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraEnvVars: []
  extraVolumes: []
  extraVolumeMounts: []
  initContainers: []
  sidecars: []
  startupProbe: { enabled: true, initialDelaySeconds: 0, periodSeconds: 1, timeoutSeconds: 10, failureThreshold: 600 }
  livenessProbe: { enabled: true, initialDelaySeconds: 0, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 12 }
  readinessProbe: { enabled: true, initialDelaySeconds: 0, periodSeconds: 2, timeoutSeconds: 10, failureThreshold: 5 }
  customStartupProbe: {}
  customLivenessProbe: {}
  customReadinessProbe: {}

# For both pools.
extraEnvVars: []
extraVolumes: []
extraVolumeMounts: []

# Sets broker.rack from topology.kubernetes.io/zone or topology.kubernetes.io/region, and spreads the pods by that
# label. Needs Kubernetes 1.35 or the feature gate PodTopologyLabelsAdmission. Empty means no rack.
rack:
  fromTopologyLabel: ""

image:
  registry: ""
  repository: goatq
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# protocol is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL; empty means that of the listener above. sslClientAuth is none,
# requested or required.
listeners:
  client: { containerPort: 9092, name: CLIENT, protocol: PLAINTEXT, sslClientAuth: none }
  # If this protocol is empty and the client listener is PLAINTEXT, brokers use the client listener instead.
  interbroker: { containerPort: 9094, name: INTERNAL, protocol: "" }
  controller: { containerPort: 9093, name: CONTROLLER, protocol: "" }
  # Exists only with externalAccess.
  external: { containerPort: 9095, name: EXTERNAL, protocol: SASL_SSL, sslClientAuth: none }

# Moves a running cluster's traffic between nodes to new listeners, which replace listeners.interbroker and
# listeners.controller. Set step to open, use and close in three upgrades, and leave it at close.
listenerMigration:
  step: ""
  protocol: SASL_SSL
  interbroker: { containerPort: 9096, name: SECURE_INTERNAL }
  controller: { containerPort: 9097, name: SECURE_CONTROLLER }

# One certificate for all nodes, used if a listener has TLS.
tls:
  # A Secret with tls.crt, tls.key and ca.crt in PEM format.
  existingSecret: ""
  autoGenerated:
    enabled: true
    # helm or cert-manager.
    engine: helm
    # DNS names and IP addresses besides those of the Services and of externalAccess.
    extraSans: []
    certManager:
      # Empty creates a self-signed CA. An existing issuer must supply ca.crt.
      existingIssuer: ""
      existingIssuerKind: Issuer
      keyAlgorithm: RSA
      keySize: 2048
      duration: 2160h
      renewBefore: 360h

# Used if a listener has SASL. The chart generates missing passwords and keeps them in the Secret NAME-user-passwords.
sasl:
  # For the client and external listeners. Only sasl.client.users and provisioning.users can use PLAIN.
  enabledMechanisms: SCRAM-SHA-256,SCRAM-SHA-512
  # For the inter-broker and controller listeners, which share one user. The hooks log in as that user too.
  interBrokerMechanism: SCRAM-SHA-512
  interbroker: { user: inter_broker_user, password: "" }
  client: { users: [user1], passwords: [] }
  # A Secret with the keys inter-broker-password and, for each of client.users, password-USER.
  existingSecret: ""

# Denies clients whatever no ACL allows.
authorization:
  enabled: false
  # Principals such as User:admin. The chart adds the nodes' own, unless it is the subject of tls.existingSecret.
  superUsers: []

# One Service per broker, for clients outside Kubernetes. Each list has one entry per pod, and may have spare ones.
externalAccess:
  enabled: false
  controller:
    service:
      # LoadBalancer advertises loadBalancerNames, else loadBalancerIPs, else POD.DOMAIN.
      # NodePort needs nodePorts, and advertises domain, else the Kubernetes node's IP address.
      type: LoadBalancer
      ports: { external: 9094 }
      domain: ""
      nodePorts: []
      loadBalancerNames: []
      loadBalancerIPs: []
      loadBalancerAnnotations: []
      # These apply to every Service of the pool.
      loadBalancerSourceRanges: []
      loadBalancerClass: ""
      externalTrafficPolicy: ""
      annotations: {}
  broker:
    # The same keys as for the controllers.
    service:
      type: LoadBalancer
      ports: { external: 9094 }

# A Job creates or updates these after each install and upgrade. It deletes nothing.
provisioning:
  enabled: false
  # Defaults for the topics; 0 means the broker's default.
  numPartitions: 0
  replicationFactor: 0
  # - { name: orders, partitions: 12, replicationFactor: 3, config: { retention.ms: 86400000 } }
  topics: []
  # - { name: billing, existingSecret: billing-login, key: password }
  users: []
  # - { principal: "User:billing", operations: [read, describe], topics: [orders], groups: [billing] }
  # Also: transactionalIds, cluster (true), patternType (literal, prefixed), permission (allow, deny) and hosts.
  acls: []
  # These apply to the pods of all hooks and of `helm test`. The first is how long a step waits for the cluster.
  waitTimeout: 5m
  resources:
    requests: { cpu: 50m, memory: 64Mi }
    limits: { memory: 512Mi }
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []

# A CronJob that runs `goatq backup create`; see docs/operate/backup.md. Its pods use the settings for hooks above.
backup:
  enabled: false
  schedule: "0 * * * *"
  # For this cluster alone: a URL such as s3://BUCKET/PREFIX, or /backup with existingClaim.
  location: ""
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID.
  existingSecret: ""
  # A PersistentVolumeClaim to mount at /backup.
  existingClaim: ""
  # Deletes older backups after each new one, for example 30d. Empty keeps all.
  keepWithin: ""
  # For example ["--exclude-topics=scratch-.*"].
  extraArgs: []
  extraEnvVars: []

# If false, nodes refuse to start with a listener that does not authenticate clients.
allowInsecureListeners: true

# Broker configs for goatQ's config file, for example {log.retention.hours: 24}.
config: {}

# An existing ConfigMap with the key goatq.properties. It replaces the controllers' whole file, listeners included.
existingConfigmap: ""

http:
  port: 9644
  # Serves HTTPS with the nodes' certificate.
  tls: false
  # Declares that a proxy or a mesh ends TLS instead. Beside SASL_SSL, the console and the registry need one of the two.
  tlsProxy: false

# The web console on the HTTP port.
console:
  enabled: false

# The schema registry, on the brokers and the bootstrap Service. It has the HTTP port's TLS and logins.
schemaRegistry:
  enabled: false
  port: 8081

# The SQS API, on the brokers and the bootstrap Service. It has the HTTP port's TLS. If Kafka clients must authenticate,
# SQS clients need an access key.
sqs:
  enabled: false
  port: 9324

# The bootstrap Service for clients inside the Kubernetes cluster.
service:
  ports: { client: 9092 }
  annotations: {}

# One disruption budget for all nodes or, with controller.controllerOnly, one for each pool.
pdb:
  create: true
  maxUnavailable: 1

networkPolicy:
  enabled: true
  # Labels of other namespaces that may reach the client, HTTP, registry and SQS ports, as the release's own may.
  allowedNamespaceLabels: {}
  # Labels of Prometheus's namespace, such as kubernetes.io/metadata.name: monitoring. A ServiceMonitor opens the HTTP
  # port to it, or to all namespaces if this is empty. Required if that port has a console without a login.
  metricsNamespaceLabels: {}

serviceAccount:
  create: true
  name: ""
  annotations: {}

# Leaves runAsUser, runAsGroup and fsGroup out of podSecurityContext, so that OpenShift assigns them.
openShift: false

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  # The default profile denies io_uring, so goatQ logs a warning and uses a thread pool. To use io_uring, set a
  # Localhost profile that allows io_uring_setup, io_uring_enter and io_uring_register.
  seccompProfile: { type: RuntimeDefault }

containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }

# Time for a controlled shutdown: transfer leadership, finish requests and close the logs. SIGTERM starts it, so no
# preStop hook is needed.
terminationGracePeriodSeconds: 90

# A broker whose pod is deleted keeps serving until the other replicas of its partitions can take over.
rollingRestart:
  # The longest wait, which the chart adds to terminationGracePeriodSeconds. 0 turns the wait off.
  maxWaitSeconds: 300
  # How long clients may resolve a replaced pod's name to its old address. The next broker waits for this long.
  dnsCacheSeconds: 30

metrics:
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
    # Also scrapes the metrics that clients push; see docs/use/client-metrics.md.
    clientMetrics: false
    # Adds the labels that Strimzi's dashboards select by.
    strimziLabels: false
    relabelings: []
    metricRelabelings: []
  # The alerts of monitoring/alerts.yaml, for the targets of the ServiceMonitor.
  prometheusRule:
    enabled: false
    labels: {}
    # Where your team reads docs/operate/runbook.md.
    runbookUrl: ""
    # Adds monitoring/confluent-rules.yaml, which records the series that Confluent's dashboards read. Needs `enabled`.
    confluentNames: false
    # Names of alerts to leave out, and further rule groups.
    disabled: []
    groups: []
  # A ConfigMap with monitoring/dashboard.json and the label grafana_dashboard, which Grafana's sidecar loads.
  dashboard:
    enabled: false
    labels: {}

extraObjects: []
