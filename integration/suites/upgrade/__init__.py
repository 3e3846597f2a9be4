"""Rolling restarts under load: to another release, and to mutual TLS."""
