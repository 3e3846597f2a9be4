# One node for development, without authentication: docker compose -f packaging/compose/one-node.yaml up --wait
# Clients use localhost:9092 on this machine, and goatq:19092 in other containers. The console is at localhost:9644.
# The schema registry is at localhost:8081, or goatq:8081. The SQS API is at localhost:9324, or goatq:9324.
name: goatq

services:
  goatq:
    build: { context: ../.., dockerfile: helm/image/Dockerfile }
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9644:9644", "127.0.0.1:8081:8081", "127.0.0.1:9324:9324"]
    volumes: ["data:/var/lib/goatq"]
    environment:
      GOATQ_LOG_DIRS: /var/lib/goatq/data
      GOATQ_LISTENERS: HOST://0.0.0.0:9092,INTERNAL://0.0.0.0:19092
      GOATQ_ADVERTISED_LISTENERS: HOST://localhost:9092,INTERNAL://goatq:19092
      GOATQ_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT
      GOATQ_INTER_BROKER_LISTENER_NAME: INTERNAL
      GOATQ_ALLOW_INSECURE_LISTENERS: "true"
      GOATQ_AUTO_CREATE_TOPICS_ENABLE: "true"
      GOATQ_HTTP_LISTENER: 0.0.0.0:9644
      GOATQ_CONSOLE_ENABLE: "true"
      GOATQ_SCHEMA_REGISTRY_LISTENER: 0.0.0.0:8081
      GOATQ_SQS_LISTENER: 0.0.0.0:9324
    healthcheck:
      test: [CMD, goatq, cluster, wait, --brokers=1, --wait=20s]
      interval: 5s
    stop_grace_period: 90s

volumes:
  data: {}
