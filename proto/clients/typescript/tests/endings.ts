// The package's driver for the table in tests/harness/conformance/endings.rs.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type Client, connect, type ConsumedRecord, type Consumer } from "../src/index.js";

const task = JSON.parse(process.argv.at(-1) ?? "") as Record<"ending" | "topic" | "name", string> & {
  endpoints: string[];
};
const RECORDS = 10;
/** The offset of the record during which a consumer stops. */
const LAST = 2n;

async function processAll(consumer: Consumer, handle: (record: ConsumedRecord) => unknown): Promise<void> {
  for (let left = RECORDS; left > 0;) {
    for (const record of await consumer.poll({ maxRecords: 2 })) {
      await handle(record);
      left--;
    }
  }
}

function processUntil(consumer: Consumer, stop: () => unknown): Promise<void> {
  return processAll(consumer, ({ offset }) => offset === LAST && stop());
}

/** Sends a signal to this process while a record is being processed. The processing never completes. */
function processUntilSignal(consumer: Consumer, signal: NodeJS.Signals): Promise<void> {
  return processUntil(consumer, () => new Promise(() => process.kill(process.pid, signal)));
}

function sendRefused(client: Client): void {
  void client.producer({ compression: "none" }).send("refused", Buffer.alloc(2048));
}

async function consume(client: Client): Promise<void> {
  const consumer = await client.consumer(task.topic, { group: task.name, autoCommitIntervalMs: 3_600_000 });
  const fail = () => Promise.reject(new Error("planned failure"));
  switch (task.ending) {
    case "exception":
      return processUntil(consumer, fail);
    case "caught_exception":
      return assert.rejects(processUntil(consumer, fail), /planned failure/);
    case "interrupt":
      await Promise.race([once(process, "SIGINT"), processUntilSignal(consumer, "SIGINT")]);
      return;
    case "close_on_sigterm":
      process.once("SIGTERM", () => void client.close());
      return processUntilSignal(consumer, "SIGTERM");
    case "killed":
      return processUntilSignal(consumer, "SIGTERM");
    case "commit_and_close":
      await processAll(consumer, () => undefined);
      return consumer.commit();
    case "break":
      for await (const { offset } of consumer) if (offset === LAST) break;
      return;
    case "exit_without_close":
      return processUntil(consumer, () => process.exit());
    case "poll_once":
      assert.equal((await consumer.poll()).length, RECORDS);
      return;
    case "failed_result_then_close":
      return processAll(consumer, () => sendRefused(client));
    case "failed_result_then_commit":
      await processAll(consumer, () => sendRefused(client));
      return consumer.commit();
    default:
      throw new Error(`unknown ending ${task.ending}`);
  }
}

async function work(client: Client): Promise<void> {
  const stopping = new AbortController();
  await client.work("jobs", {
    group: task.name,
    handler: () => sendRefused(client),
    onSettled: () => stopping.abort(),
    signal: stopping.signal,
  });
}

async function main(): Promise<void> {
  const client = await connect(task.endpoints);
  if (task.ending === "refused_without_close") {
    sendRefused(client);
  } else if (task.ending === "sent_without_close") {
    const producer = client.producer();
    for (let count = 0; count < 200; count++) void producer.send(task.name, "v");
  } else {
    try {
      await (task.ending === "failed_send_in_handler" ? work(client) : consume(client));
    } finally {
      await client.close();
    }
  }
}

void main();
