"""Eight clients on every kind of log and through faults, on goatQ or Kafka."""
