// The Node.js client of the scenario `libraries`. For each line of input, it runs a slice and prints its seconds and CPU seconds.
const assert = require("node:assert");
const { randomUUID } = require("node:crypto");
const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");

const [packageDirectory, text] = process.argv.slice(2);
const { row, library, addresses, topic, records, values: path } = JSON.parse(text);
const values = readFileSync(path, "utf8").split("\n").map((line) => Buffer.from(line));
const value = (index) => values[index % values.length];
// kafkajs has no buffer, so the application collects its batches.
const BATCH_RECORDS = Math.ceil((512 * 1024) / values[0].length);

// A slice restarts the timer to exclude its preparation, and stops it to exclude its cleanup.
let started, usage, elapsed;
function start() {
  [started, usage, elapsed] = [performance.now(), process.cpuUsage(), undefined];
}
function stop() {
  const { user, system } = process.cpuUsage(usage);
  elapsed ??= [(performance.now() - started) / 1e3, (user + system) / 1e6];
}

// Returns a function that counts a received value, and returns whether it was the last.
function counter() {
  let count = 0;
  return (received) => {
    assert.equal(received.length, values[0].length);
    if (++count === 1) start();
    if (count === records) stop();
    return count === records;
  };
}

async function flotilla() {
  const client = await require(packageDirectory).connect(addresses);
  const producer = client.producer();
  return {
    async awaited() {
      for (let index = 0; index < records; index++) await producer.send(topic, value(index));
    },
    async buffered() {
      for (let index = 0; index < records; index++) {
        await producer.ready({ topic });
        void producer.send(topic, value(index));
      }
      await producer.flush();
    },
    async consumer() {
      const [consumer, isLast] = [await client.consumer(topic, { group: randomUUID() }), counter()];
      for await (const record of consumer.records()) if (isLast(record.value)) break;
      await consumer.close();
    },
  };
}

async function kafkajs() {
  const { Kafka, Partitioners, logLevel } = require("kafkajs");
  const kafka = new Kafka({ brokers: addresses, logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  async function send(batchRecords) {
    for (let first = 0; first < records; first += batchRecords) {
      const length = Math.min(batchRecords, records - first);
      await producer.send({ topic, acks: -1, messages: Array.from({ length }, (_, index) => ({ value: value(first + index) })) });
    }
  }
  return {
    awaited: () => send(1),
    buffered: () => send(BATCH_RECORDS),
    async consumer() {
      // Disconnecting waits for the last fetch.
      const [consumer, isLast] = [kafka.consumer({ groupId: randomUUID(), maxWaitTimeInMs: 100 }), counter()];
      await consumer.connect();
      await consumer.subscribe({ topics: [topic], fromBeginning: true });
      await new Promise((resolve, reject) => {
        consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error));
        consumer.run({ eachMessage: async ({ message }) => void (isLast(message.value) && resolve()) }).catch(reject);
      });
      await consumer.disconnect();
    },
  };
}

async function main() {
  const slices = await { flotilla, kafkajs }[library]();
  const work = row.replace("typescript-", "");
  if (work === "consumer") await slices.buffered();
  for await (const _ of createInterface({ input: process.stdin })) {
    start();
    await slices[work]();
    stop();
    console.log(JSON.stringify(elapsed));
  }
}

void main();
