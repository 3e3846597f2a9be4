controller: { replicaCount: 3, config: { num.network.threads: 2 } }
broker:
  replicaCount: 2
  extraVolumes: [{ name: scratch, emptyDir: {} }]
  extraVolumeMounts: [{ name: scratch, mountPath: /scratch }]
  initContainers: [{ name: prepare, image: example }]
  sidecars: [{ name: logs, image: example }]
  drain: { hook: always }
extraVolumes: [{ name: shared, configMap: { name: shared } }]
extraVolumeMounts: [{ name: shared, mountPath: /shared }]
externalAccess:
  enabled: true
  controller: { service: { loadBalancerIPs: [192.0.2.1, 192.0.2.2, "2001:db8::3"], loadBalancerSourceRanges: [192.0.2.0/24] } }
  broker: { service: { domain: kafka.example, loadBalancerAnnotations: [{ zone: a }], externalTrafficPolicy: Local } }
sasl: { enabledMechanisms: "plain,scram-sha-256", client: { users: [web.app, batch], passwords: "one,two" } }
http: { tls: true }
console: { enabled: true }
networkPolicy: { metricsNamespaceLabels: { kubernetes.io/metadata.name: monitoring } }
metrics:
  serviceMonitor: { enabled: true, clientMetrics: true, strimziLabels: true }
  prometheusRule: { enabled: true, runbookUrl: "https://docs.example/runbook", disabled: [GoatQDiskLow] }
  dashboard: { enabled: true }
backup:
  enabled: true
  location: /backup
  existingClaim: backups
  existingSecret: store
  keepWithin: 30d
  extraArgs: [--skip=users]
  extraEnvVars: [{ name: AWS_REGION, value: eu-west-1 }]
