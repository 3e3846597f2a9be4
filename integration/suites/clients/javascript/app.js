// The application of ../README.md with KafkaJS.
import console from "node:console";
import process from "node:process";
import { createInterface } from "node:readline";
import kafkajs from "kafkajs";

const [clientId, bootstrap] = process.argv.slice(2);
const client = (servers) =>
  new kafkajs.Kafka({ clientId, brokers: servers.split(","), logLevel: kafkajs.logLevel.ERROR });
const producer = client(bootstrap).producer({ idempotent: true, maxInFlightRequests: 1 });
const admin = client(bootstrap).admin();

async function consume(servers, groupId, topic) {
  const consumer = client(servers).consumer({ groupId, maxWaitTimeInMs: 500 });
  consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || process.exit(1));
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    async eachMessage({ partition, message: { offset, key, value } }) {
      console.log(`record ${groupId} ${partition} ${offset} ${key} ${value}`);
      if (`${key}` === "end") void consumer.disconnect();
    },
  });
}

const commands = {
  consume: (...words) => void consume(...words),
  async send(topic, value) {
    await producer.send({ topic, messages: [{ value }] });
  },
  async groups(topic) {
    await admin.fetchTopicMetadata({ topics: [topic] });
    return (await admin.listGroups()).groups.map((group) => group.groupId);
  },
};

await Promise.all([producer.connect(), admin.connect()]);
for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...words] = line.split(" ");
  try {
    console.log("ok", ...((await commands[command](...words)) ?? []));
  } catch (error) {
    console.log("error", error.type ?? error.name, error.message);
  }
}
