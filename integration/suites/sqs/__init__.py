"""The SQS API with AWS's SDKs and Celery; see docs/internals/testing.md."""
