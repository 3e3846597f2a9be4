"""The schema registry with stock clients, and recordings of Confluent's registry."""
