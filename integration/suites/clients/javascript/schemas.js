// The schema-* checks of ../README.md with kafkajs and its registry client.
import assert from "node:assert/strict";
import console from "node:console";
import process from "node:process";
import { SchemaRegistry, SchemaType } from "@kafkajs/confluent-schema-registry";
import kafkajs from "kafkajs";

const NAME = "kafkajs-registry";
const ORDER = { number: 7, customer: "Zoë" };
const SCHEMAS = {
  [SchemaType.AVRO]: JSON.stringify({
    type: "record",
    name: "Order",
    namespace: "shop",
    fields: [
      { name: "number", type: "int" },
      { name: "customer", type: "string" },
    ],
  }),
  [SchemaType.PROTOBUF]: 'syntax = "proto3"; package shop; message Order { int32 number = 1; string customer = 2; }',
  [SchemaType.JSON]: JSON.stringify({
    type: "object",
    properties: { number: { type: "integer" }, customer: { type: "string" } },
    required: ["number", "customer"],
  }),
};

const { BOOTSTRAP, PREFIX, SASL_USER, SASL_PASSWORD, SCHEMA_REGISTRY } = process.env;
const kafka = new kafkajs.Kafka({ brokers: [BOOTSTRAP], clientId: NAME, logLevel: kafkajs.logLevel.ERROR });

/** Returns a client that has cached no schema. */
function newRegistry() {
  const login = SASL_USER ? { auth: { username: SASL_USER, password: SASL_PASSWORD } } : {};
  return new SchemaRegistry({ host: SCHEMA_REGISTRY, ...login });
}

/** Writes a value to a new topic and reads it back. */
async function throughTopic(topic, value) {
  const clients = [kafka.admin(), kafka.producer(), kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 })];
  const [admin, producer, consumer] = clients;
  try {
    await Promise.all(clients.map((client) => client.connect()));
    await admin.createTopics({ topics: [{ topic, numPartitions: 1, replicationFactor: 1 }] });
    await producer.send({ topic, messages: [{ value }] });
    await consumer.subscribe({ topic, fromBeginning: true });
    return await new Promise((resolve, reject) => {
      consumer.run({ eachMessage: async ({ message }) => resolve(message.value) }).catch(reject);
    });
  } finally {
    await Promise.all(clients.map((client) => client.disconnect()));
  }
}

async function roundTrip(check, schema) {
  const topic = `${PREFIX}-${NAME}-${check}`;
  const subject = `${topic}-value`;
  const { id } = await newRegistry().register(schema, { subject });
  assert.equal(await newRegistry().getRegistryIdBySchema(subject, schema), id);
  assert.equal(await newRegistry().getLatestSchemaId(subject), id);
  const value = await throughTopic(topic, await newRegistry().encode(id, ORDER));
  assert.deepEqual({ ...(await newRegistry().decode(value)) }, ORDER);
}

async function run([type, schema]) {
  const check = `schema-${type.toLowerCase()}`;
  try {
    await roundTrip(check, { type, schema });
    console.log(`PASS ${NAME} ${check}`);
  } catch (error) {
    console.log(`FAIL ${NAME} ${check}: ${error.stack}`);
    process.exitCode = 1;
  }
}

// The checks run at once, because each waits for its group's first rebalance.
await Promise.all(Object.entries(SCHEMAS).map(run));
