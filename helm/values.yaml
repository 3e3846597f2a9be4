# Value names follow the common Kafka charts where the meaning is the same. See docs/kubernetes.md.

controller:
  # Number of nodes, each both broker and controller: 1 or 3. Three need cluster.id under `config`.
  # The number cannot change after installation.
  replicaCount: 1
  persistence:
    enabled: true
    size: 10Gi
    storageClass: ""
    accessModes: [ReadWriteOnce]
    # Whether to Retain or Delete the volumes when the release is uninstalled or scaled down.
    retentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  resources:
    requests: { cpu: 250m, memory: 256Mi }
    limits: { memory: 1Gi }
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraEnvVars: []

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

listeners:
  client: { containerPort: 9092, name: CLIENT, protocol: PLAINTEXT }
  controller: { containerPort: 9093, name: CONTROLLER, protocol: PLAINTEXT }

# The client port is plaintext and unauthenticated. Only the network policy restricts access.
allowInsecureListeners: true

# Broker configs for goatQ's config file, for example {log.retention.hours: 24}.
config: {}

# An existing ConfigMap with the key goatq.properties. It replaces the whole generated file, listeners included.
existingConfigmap: ""

http:
  port: 9644

# The bootstrap Service. Brokers advertise pod names, so clients must run inside the Kubernetes cluster.
service:
  ports: { client: 9092 }
  annotations: {}

pdb:
  create: true
  maxUnavailable: 1

networkPolicy:
  enabled: true
  # Labels of other namespaces that may reach the client and HTTP ports. The release's namespace always may.
  allowedNamespaceLabels: {}

serviceAccount:
  create: true
  name: ""
  annotations: {}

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

metrics:
  serviceMonitor: { enabled: false, interval: 30s, labels: {} }

extraObjects: []
