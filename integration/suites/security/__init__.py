"""Logins by every mechanism, with Java, librdkafka and goatQ clients."""
