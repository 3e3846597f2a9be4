"""Tiered storage and backups on a real S3 server."""
