# Three dedicated controllers and three brokers, with TLS, SCRAM and ACLs. Needs three Kubernetes nodes.
# Set image.registry, and size the brokers' disks and memory for your traffic.
controller:
  replicaCount: 3
  controllerOnly: true
  podAntiAffinityPreset: hard
  resources:
    requests: { cpu: 500m, memory: 1Gi }
    limits: { memory: 1Gi }

broker:
  replicaCount: 3
  podAntiAffinityPreset: hard
  persistence: { size: 200Gi }
  # The page cache counts toward the memory limit.
  resources:
    requests: { cpu: "2", memory: 8Gi }
    limits: { memory: 8Gi }

listeners:
  client: { protocol: SASL_SSL }
allowInsecureListeners: false

sasl:
  client: { users: [admin] }

authorization:
  enabled: true
  superUsers: ["User:admin"]

# On Kubernetes 1.35 or later:
# rack: { fromTopologyLabel: topology.kubernetes.io/zone }

# With the Prometheus operator:
# metrics:
#   serviceMonitor: { enabled: true }
#   prometheusRule: { enabled: true }
#   dashboard: { enabled: true }
