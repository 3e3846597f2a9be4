"""The SQS round trip of ../../clients/README.md with boto3."""

import sys
from typing import Any

import boto3
from botocore.exceptions import ClientError

BODY = 'Zoë "<&>" 🐐'
ATTRIBUTES = {
    "count": {"DataType": "Number", "StringValue": "7"},
    "bytes": {"DataType": "Binary", "BinaryValue": b"\x00\xff"},
}


def round_trip(sqs: Any, queue: str) -> None:
    url = sqs.create_queue(QueueName=queue)["QueueUrl"]
    sqs.send_message(QueueUrl=url, MessageBody=BODY, MessageAttributes=ATTRIBUTES)
    [message] = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20, MessageAttributeNames=["All"])["Messages"]
    assert (message["Body"], message["MessageAttributes"]) == (BODY, ATTRIBUTES), message
    sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    try:
        sqs.get_queue_url(QueueName=f"{queue}-missing")
    except sqs.exceptions.QueueDoesNotExist:
        return
    raise AssertionError("found a queue that does not exist")


def main(endpoint: str, queue: str, *keys: str) -> None:
    for key in keys:
        key_id, secret = key.split(":")
        credentials = {"aws_access_key_id": key_id, "aws_secret_access_key": secret}
        try:
            round_trip(boto3.client("sqs", "us-east-1", endpoint_url=endpoint, **credentials), queue)
            print("ok")
        except ClientError as refusal:
            print(refusal.response["Error"]["Code"])


if __name__ == "__main__":
    main(*sys.argv[1:])
