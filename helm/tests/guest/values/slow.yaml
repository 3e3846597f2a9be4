# For every release in the guest, where all pods share two emulated CPUs.
controller:
  resources: { requests: { cpu: 100m } }
broker:
  resources: { requests: { cpu: 100m } }
config:
  num.network.threads: 1
  offsets.topic.num.partitions: 1
  controller.quorum.election.timeout.ms: 3000
  controller.quorum.request.timeout.ms: 20000
  node.silence.timeout.ms: 20000
  broker.session.timeout.ms: 40000
  replica.fetch.wait.max.ms: 5000
