# Use after values-production.yaml. Each tool gets a login; leave out the one that you do not run.
sasl:
  client: { users: [admin, strimzi, terraform] }
authorization:
  superUsers: ["User:admin", "User:strimzi", "User:terraform"]

config:
  # Otherwise a client can create a topic with default settings before the tool does.
  auto.create.topics.enable: false
  # `goatq topic undelete` can bring back a topic for one day after a tool has deleted it.
  deleted.topic.retention.ms: 86400000
