// The driver of KafkaJS. tests/clients/clients.py describes the commands.
const { randomUUID } = require("node:crypto");
const { once } = require("node:events");
const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { CompressionTypes, ConfigResourceTypes, Kafka, logLevel } = require("kafkajs");

const BATCH_RECORDS = 50;
const COPY_TIMEOUT_MS = 10000;
const ABORT_INTERVAL = 3;
const MEMBER = { sessionTimeout: 10000, heartbeatInterval: 500, maxWaitTimeInMs: 200 };
const [bootstrap, topic, command, ...args] = process.argv.slice(2);
const { DRIVER_CA: ca, DRIVER_IDENTITY: identity, DRIVER_MECHANISM: mechanism } = process.env;
const { DRIVER_USER: user, DRIVER_TOKEN: token } = process.env;
const pem = identity && readFileSync(identity);
const kafka = new Kafka({
  brokers: bootstrap.split(","),
  logLevel: logLevel.ERROR,
  logCreator: () => ({ log }) => console.error(log.message, log.error ?? ""),
  // The default of one second includes the TLS handshake.
  connectionTimeout: 10000,
  ssl: ca && { ca: readFileSync(ca), cert: pem, key: pem },
  sasl: mechanism && { mechanism, username: user, password: token, oauthBearerProvider: async () => ({ value: token }) },
});

const decode = (text) => (text === "-" ? null : Buffer.from(text.slice(1), "hex"));
const encode = (bytes) => (bytes === null ? "-" : `x${bytes.toString("hex")}`);

function parse(line) {
  const [partition, , timestamp, key, value, ...rest] = line.split(" ");
  const headers = {};
  for (let i = 0; i < rest.length; i += 2) (headers[rest[i]] ??= []).push(decode(rest[i + 1]));
  return { partition: Number(partition), timestamp: Number(timestamp), key: decode(key), value: decode(value), headers };
}

async function produce(codec) {
  const compression = { none: CompressionTypes.None, gzip: CompressionTypes.GZIP }[codec];
  const producer = kafka.producer({ idempotent: true, maxInFlightRequests: 1 });
  const pending = [];
  const offsets = [];
  // Each call has one partition, so that a retry never includes records that another leader has acknowledged.
  async function flush() {
    for (const partition of new Set(pending.map((message) => message.partition))) {
      const messages = pending.filter((message) => message.partition === partition);
      const [{ baseOffset }] = await producer.send({ topic, compression, messages });
      messages.forEach((message, index) => (message.storedAt = Number(baseOffset) + index));
    }
    offsets.push(...pending.splice(0).map((message) => message.storedAt));
  }
  await producer.connect();
  for await (const line of createInterface({ input: process.stdin })) {
    if (pending.push(parse(line)) === BATCH_RECORDS) await flush();
  }
  await flush();
  await producer.disconnect();
  console.log(offsets.join("\n"));
}

function format(partition, { offset, timestamp, key, value, headers }) {
  const pairs = Object.entries(headers).flatMap(([name, values]) => [values].flat().map((bytes) => `${name} ${encode(bytes)}`));
  return [partition, offset, timestamp, encode(key), encode(value), ...pairs].join(" ");
}

async function consume(offset, count) {
  const consumer = kafka.consumer({ groupId: randomUUID(), ...MEMBER });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((resolve, reject) => {
    async function eachMessage({ partition, message }) {
      console.log(format(partition, message));
      if (--count === 0) resolve();
    }
    consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error));
    consumer.run({ eachMessage }).catch(reject);
    for (const partition of [0, 1]) consumer.seek({ topic, partition, offset });
  });
  await consumer.disconnect();
}

async function member(name, groupId) {
  const report = (...words) => console.log([name, ...words].join(" "));
  const consumer = kafka.consumer({ groupId, ...MEMBER });
  const owned = [];
  consumer.on(consumer.events.REBALANCING, () => report("revoked", ...owned.splice(0)));
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => {
    report("lost", ...owned.splice(0, Infinity, ...(payload.memberAssignment[topic] ?? [])));
    report("assigned", ...owned);
  });
  consumer.on(consumer.events.CRASH, ({ payload }) => console.error(payload));
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ partition, message }) => report("record", partition, message.offset, message.value) });
  await once(process.stdin.resume(), "end");
  await consumer.disconnect();
}

async function transactions(transactionalId, transactionTimeout) {
  const producer = kafka.producer({ transactionalId, transactionTimeout, idempotent: true, maxInFlightRequests: 1 });
  await producer.connect();
  return producer;
}

async function transact(id, timeout) {
  const producer = await transactions(id, Number(timeout));
  let transaction;
  for await (const line of createInterface({ input: process.stdin })) {
    const [step, partition, value] = line.split(" ");
    if (step === "begin") transaction = await producer.transaction();
    else if (step === "send") await transaction.send({ topic, messages: [{ partition: Number(partition), value }] });
    else await transaction[step]();
    console.log("ok");
  }
  await producer.disconnect();
}

async function copy(name, groupId, output) {
  const producer = await transactions(`${output}-${name}`, COPY_TIMEOUT_MS);
  const consumer = kafka.consumer({ groupId, ...MEMBER });
  // KafkaJS does not request stable offsets, so it can return to a position before its last commit when it rejoins.
  const positions = {};
  let count = 0;
  async function write({ partition, messages }) {
    const unseen = messages.filter(({ offset }) => Number(offset) >= (positions[partition] ?? 0));
    if (unseen.length === 0) return;
    positions[partition] = Number(unseen.at(-1).offset) + 1;
    const topics = [{ topic, partitions: [{ partition, offset: String(positions[partition]) }] }];
    for (const end of count++ % ABORT_INTERVAL ? ["commit"] : ["abort", "commit"]) {
      const transaction = await producer.transaction();
      await transaction.send({ topic: output, messages: unseen.map(({ value }) => ({ partition, value })) });
      await transaction.sendOffsets({ consumerGroupId: groupId, topics });
      await transaction[end]();
    }
  }
  function exit(error) {
    console.error(error);
    process.exit(1);
  }
  consumer.on(consumer.events.CRASH, exit);
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ autoCommit: false, eachBatch: ({ batch }) => write(batch).catch(exit) });
}

async function offset(timestamp) {
  const admin = kafka.admin();
  await admin.connect();
  const offsets = await admin.fetchTopicOffsetsByTimestamp(topic, Number(timestamp));
  await admin.disconnect();
  console.log(offsets.find(({ partition }) => partition === 0).offset);
}

async function admin(retention) {
  const client = kafka.admin();
  const resource = { type: ConfigResourceTypes.TOPIC, name: topic };
  await client.connect();
  await client.createTopics({ topics: [{ topic }] });
  await client.createPartitions({ topicPartitions: [{ topic, count: 3 }] });
  await client.alterConfigs({ resources: [{ ...resource, configEntries: [{ name: "retention.ms", value: retention }] }] });
  await client.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: "-1" }] });
  console.log((await client.fetchTopicMetadata({ topics: [topic] })).topics[0].partitions.length);
  const { resources } = await client.describeConfigs({ resources: [resource], includeSynonyms: true });
  for (const entry of resources[0].configEntries) if (!entry.isDefault) console.log(`${entry.configName}=${entry.configValue}`);
  await client.deleteTopics({ topics: [topic] });
  await client.disconnect();
}

({ produce, consume, member, transact, copy, offset, admin })[command](...args);
