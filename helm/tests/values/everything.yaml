controller:
  replicaCount: 3
  persistence: { storageClass: fast, size: 100Gi }
  podAnnotations: { example.org/note: "yes" }
  podLabels: { team: data }
  nodeSelector: { disk: nvme }
  tolerations: [{ key: dedicated, operator: Exists }]
  priorityClassName: high
  extraEnvVars: [{ name: RUST_LOG, value: debug }]
  topologySpreadConstraints:
    - { maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: { matchLabels: { app.kubernetes.io/name: goatq } } }
image: { registry: registry.example.org, tag: "1", pullSecrets: [pull] }
config: { cluster.id: x8gk-Cp2Qr2Y1mQmHcQf0w, log.segment.bytes: 1073741824, log.retention.hours: 24, auto.create.topics.enable: false }
schemaRegistry: { enabled: true }
sqs: { enabled: true }
service: { annotations: { a: b } }
networkPolicy: { allowedNamespaceLabels: { kafka-clients: "true" } }
metrics: { serviceMonitor: { enabled: true, labels: { release: prometheus } } }
extraObjects: [{ apiVersion: v1, kind: ConfigMap, metadata: { name: "{{ .Release.Name }}-extra" }, data: { a: b } }]
