apiVersion: kafka.strimzi.io/v1
kind: KafkaTopic
metadata:
  name: orders
  labels: { strimzi.io/cluster: goatq }
spec:
  partitions: 12
  replicas: 3
  config: { max.message.bytes: 2097152 }
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata:
  name: billing
  labels: { strimzi.io/cluster: goatq }
spec:
  authentication: { type: scram-sha-512 }
  authorization:
    type: simple
    acls:
      - { resource: { type: topic, name: orders }, operations: [Read] }
      - { resource: { type: group, name: billing }, operations: [Read] }
  quotas: { consumerByteRate: 10485760 }
