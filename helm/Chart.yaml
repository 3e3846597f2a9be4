apiVersion: v2
name: goatq
description: A log broker that speaks the Kafka protocol; durable by default, one small binary.
type: application
version: 0.9.0
appVersion: "0.9.0"
kubeVersion: ">=1.28.0-0"
keywords: [kafka, broker, log, queue, streaming]
