# The defaults of release 0.1, which `helm upgrade --reuse-values` puts in place of values.yaml.
controller:
  replicaCount: 1
  persistence:
    enabled: true
    size: 10Gi
    storageClass: ""
    accessModes: [ReadWriteOnce]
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
allowInsecureListeners: true
config: {}
existingConfigmap: ""
http:
  port: 9644
service:
  ports: { client: 9092 }
  annotations: {}
pdb:
  create: true
  maxUnavailable: 1
networkPolicy:
  enabled: true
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
  seccompProfile: { type: RuntimeDefault }
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
terminationGracePeriodSeconds: 90
metrics:
  serviceMonitor: { enabled: false, interval: 30s, labels: {} }
extraObjects: []
