"""The client matrix; see README.md."""
