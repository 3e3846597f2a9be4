// The SQS round trip of ../README.md with the AWS SDK for JavaScript.
import assert from "node:assert/strict";
import console from "node:console";
import process from "node:process";
import { QueueDoesNotExist, SQS, SQSServiceException } from "@aws-sdk/client-sqs";

const BODY = 'Zoë "<&>" 🐐';
const ATTRIBUTES = {
  count: { DataType: "Number", StringValue: "7" },
  bytes: { DataType: "Binary", BinaryValue: Uint8Array.of(0, 255) },
};

async function roundTrip(sqs, queue) {
  const { QueueUrl } = await sqs.createQueue({ QueueName: queue });
  await sqs.sendMessage({ QueueUrl, MessageBody: BODY, MessageAttributes: ATTRIBUTES });
  const { Messages } = await sqs.receiveMessage({ QueueUrl, WaitTimeSeconds: 20, MessageAttributeNames: ["All"] });
  const [{ Body, MessageAttributes, ReceiptHandle }] = Messages;
  assert.equal(Body, BODY);
  assert.deepEqual(MessageAttributes, ATTRIBUTES);
  await sqs.deleteMessage({ QueueUrl, ReceiptHandle });
  await assert.rejects(sqs.getQueueUrl({ QueueName: `${queue}-missing` }), QueueDoesNotExist);
}

const [endpoint, queue, ...keys] = process.argv.slice(2);
for (const key of keys) {
  const [accessKeyId, secretAccessKey] = key.split(":");
  const sqs = new SQS({ endpoint, region: "us-east-1", credentials: { accessKeyId, secretAccessKey } });
  try {
    await roundTrip(sqs, queue);
    console.log("ok");
  } catch (error) {
    if (!(error instanceof SQSServiceException)) throw error;
    console.log(error.Code ?? error.name);
  }
}
