"""moto's and kombu's own SQS tests, run against goatQ: `integration/run sqs-upstream`."""
