"""Uses each list and map of the query protocol. Needs a botocore from before November 2023."""

import json
import sys
from typing import Any

import boto3

TEXT = 'a+b=c&d%20 "<]]>" &quot;\r\n\t🐐 '
ATTRIBUTES = {
    "Tags": {"DataType": "String", "StringValue": TEXT},
    "a.1": {"DataType": "Binary", "BinaryValue": b"\xfb\xff"},
}


def configure(sqs: Any, name: str) -> str:
    dead_letters = sqs.create_queue(QueueName=f"{name}-dead.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=dead_letters, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    url = sqs.create_queue(QueueName=f"{name}.fifo", Attributes={"FifoQueue": "true"}, tags={"a": TEXT})["QueueUrl"]
    policy = json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 3}, separators=(",", ":"))
    attributes = {"RedrivePolicy": policy, "ContentBasedDeduplication": "true"}
    sqs.set_queue_attributes(QueueUrl=url, Attributes=attributes)
    assert sqs.get_queue_attributes(QueueUrl=url, AttributeNames=list(attributes))["Attributes"] == attributes
    sqs.tag_queue(QueueUrl=url, Tags={"b": "", "c": "1"})
    sqs.untag_queue(QueueUrl=url, TagKeys=["c"])
    assert sqs.list_queue_tags(QueueUrl=url)["Tags"] == {"a": TEXT, "b": ""}
    assert sqs.list_dead_letter_source_queues(QueueUrl=dead_letters)["queueUrls"] == [url]
    pages = sqs.get_paginator("list_queues").paginate(QueueNamePrefix=name, PaginationConfig={"PageSize": 1})
    assert [page["QueueUrls"] for page in pages] == [[dead_letters], [url]]
    return str(url)


def work(sqs: Any, url: str) -> None:
    texts = [f"{number}{TEXT}" for number in range(10)]
    trace = {"AWSTraceHeader": {"DataType": "String", "StringValue": "Root=1"}}
    common = {"MessageGroupId": "group", "MessageAttributes": ATTRIBUTES, "MessageSystemAttributes": trace}
    entries = [{"Id": text[0], "MessageBody": text, **common} for text in texts]
    assert len(sqs.send_message_batch(QueueUrl=url, Entries=entries)["Successful"]) == 10
    wanted = {"AttributeNames": ["AWSTraceHeader"], "MessageAttributeNames": ["All"]}
    messages = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20, **wanted)["Messages"]
    assert [message["Body"] for message in messages] == texts
    assert (messages[0]["MessageAttributes"], messages[0]["Attributes"]) == (ATTRIBUTES, {"AWSTraceHeader": "Root=1"})
    handles = [{"Id": "real", "ReceiptHandle": messages[0]["ReceiptHandle"]}, {"Id": "forged", "ReceiptHandle": "x"}]
    for result in [
        sqs.change_message_visibility_batch(QueueUrl=url, Entries=[{**it, "VisibilityTimeout": 60} for it in handles]),
        sqs.delete_message_batch(QueueUrl=url, Entries=handles),
    ]:
        assert result["Successful"] == [{"Id": "real"}]
        assert [(entry["Id"], entry["SenderFault"]) for entry in result["Failed"]] == [("forged", True)]
    sqs.purge_queue(QueueUrl=url)
    assert "Messages" not in sqs.receive_message(QueueUrl=url, AttributeNames=[], WaitTimeSeconds=1)
    sqs.delete_queue(QueueUrl=url)


def main(endpoint: str, name: str) -> None:
    sqs = boto3.client("sqs", "us-east-1", endpoint_url=endpoint, aws_access_key_id="any", aws_secret_access_key="any")
    assert sqs.meta.service_model.protocol == "query"
    work(sqs, configure(sqs, name))


if __name__ == "__main__":
    main(*sys.argv[1:])
