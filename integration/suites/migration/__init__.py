"""Moves between clusters of Kafka and goatQ."""
