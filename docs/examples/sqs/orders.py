"""Sends three orders to an SQS queue and works them off. The environment names the endpoint and the key."""

import json

import boto3

ORDERS = 3

queue = boto3.resource("sqs").create_queue(QueueName="orders", Attributes={"VisibilityTimeout": "60"})
for number in range(ORDERS):
    queue.send_message(MessageBody=json.dumps({"order": number}))

shipped = 0
while shipped < ORDERS:  # A real worker loops until it is stopped.
    for message in queue.receive_messages(MaxNumberOfMessages=10, WaitTimeSeconds=20):
        print(f"shipped order {json.loads(message.body)['order']}")
        message.delete()
        shipped += 1
