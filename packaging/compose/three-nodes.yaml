# Three nodes for development, without authentication: docker compose -f packaging/compose/three-nodes.yaml up --wait
# Clients use localhost:9092 on this machine, and goatq-1:19092 in other containers. The console is at localhost:9644.
# The schema registry is at localhost:8081, or goatq-1:8081. The SQS API is at localhost:9324, or goatq-1:9324.
name: goatq-cluster

x-node: &node
  build: { context: ../.., dockerfile: helm/image/Dockerfile }
  healthcheck:
    test: [CMD, goatq, cluster, wait, --brokers=3, --wait=20s]
    interval: 5s
  stop_grace_period: 90s

x-environment: &environment
  GOATQ_CLUSTER_ID: goats-goats-goats-goaw
  GOATQ_CONTROLLER_QUORUM_VOTERS: 1@goatq-1:19093,2@goatq-2:19093,3@goatq-3:19093
  GOATQ_LOG_DIRS: /var/lib/goatq/data
  GOATQ_LISTENERS: HOST://0.0.0.0:9092,INTERNAL://0.0.0.0:19092,CONTROLLER://0.0.0.0:19093
  GOATQ_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
  GOATQ_INTER_BROKER_LISTENER_NAME: INTERNAL
  GOATQ_ALLOW_INSECURE_LISTENERS: "true"
  GOATQ_AUTO_CREATE_TOPICS_ENABLE: "true"
  GOATQ_MIN_INSYNC_REPLICAS: "2"
  GOATQ_HTTP_LISTENER: 0.0.0.0:9644
  GOATQ_CONSOLE_ENABLE: "true"
  GOATQ_SCHEMA_REGISTRY_LISTENER: 0.0.0.0:8081
  GOATQ_SQS_LISTENER: 0.0.0.0:9324
  # For the health check and `docker compose exec`.
  GOATQ_BOOTSTRAP_SERVER: localhost:19092

services:
  goatq-1:
    <<: *node
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9644:9644", "127.0.0.1:8081:8081", "127.0.0.1:9324:9324"]
    volumes: ["data-1:/var/lib/goatq"]
    environment:
      <<: *environment
      GOATQ_NODE_ID: "1"
      GOATQ_ADVERTISED_LISTENERS: HOST://localhost:9092,INTERNAL://goatq-1:19092

  goatq-2:
    <<: *node
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9645:9644", "127.0.0.1:8082:8081", "127.0.0.1:9325:9324"]
    volumes: ["data-2:/var/lib/goatq"]
    environment:
      <<: *environment
      GOATQ_NODE_ID: "2"
      GOATQ_ADVERTISED_LISTENERS: HOST://localhost:9093,INTERNAL://goatq-2:19092

  goatq-3:
    <<: *node
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9646:9644", "127.0.0.1:8083:8081", "127.0.0.1:9326:9324"]
    volumes: ["data-3:/var/lib/goatq"]
    environment:
      <<: *environment
      GOATQ_NODE_ID: "3"
      GOATQ_ADVERTISED_LISTENERS: HOST://localhost:9094,INTERNAL://goatq-3:19092

volumes:
  data-1: {}
  data-2: {}
  data-3: {}
