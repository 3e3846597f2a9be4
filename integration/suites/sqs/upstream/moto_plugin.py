"""A pytest plugin with the two things that moto's tests ask of moto's server, apart from SQS."""

import os

import boto3
import pytest

ACCOUNT_ID = "123456789012"


@pytest.fixture
def account_id() -> str:
    """Replaces moto's fixture, which asks STS."""
    return ACCOUNT_ID


@pytest.fixture(autouse=True)
def delete_all_queues() -> None:
    """Replaces moto's reset API."""
    sqs = boto3.client("sqs", "us-east-1", endpoint_url=os.environ["TEST_SERVER_MODE_ENDPOINT"])
    for url in sqs.list_queues().get("QueueUrls", []):
        sqs.delete_queue(QueueUrl=url)
