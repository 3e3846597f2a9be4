# Fits values-production.yaml on one small Kubernetes node.
controller:
  podAntiAffinityPreset: soft
  resources: { requests: { memory: 256Mi } }
broker:
  podAntiAffinityPreset: soft
  resources: { requests: { memory: 256Mi }, limits: { memory: 1Gi } }
