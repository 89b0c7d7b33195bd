// The driver for the conformance suite. tests/harness/conformance/README.md describes its contract.

import { readFileSync, writeFileSync, writeSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import {
  type Client,
  connect,
  type ConsumedRecord,
  type FlotillaError,
  type ProducerOptions,
  Retry,
  type TopicPartition,
} from "../src/index.js";

interface Task extends Record<
  "partitions" | "first_value" | "interval_ms" | "concurrency" | "lease_ms" | "work_ms" | "fail_every" | "count",
  number
> {
  role: keyof typeof roles;
  endpoints: string[];
  topic: string;
  group: string;
  file: string;
  compression: ProducerOptions["compression"];
}

interface FileRecord {
  partition: number;
  offset: number;
  key: number[] | null;
  value: number[] | null;
  headers: [string, number[]][];
  message_id: string | null;
  timestamp: number;
}

const task = JSON.parse(process.argv.at(-1) ?? "") as Task;
const { topic, group } = task;
const stopping = new AbortController();
const { signal } = stopping;
process.on("SIGTERM", () => stopping.abort());

function report(stage: string, op: string, fields: object): void {
  writeSync(1, `${JSON.stringify({ noted: Number(process.hrtime.bigint()), stage, op, ...fields })}\n`);
}

const valueOf = (record: ConsumedRecord) => parseInt(String(record.value), 16);
const contentOf = (record: ConsumedRecord) => ({
  partition: record.partition,
  records: [[Number(record.offset), valueOf(record)]],
});

const roles = {
  async producer(client: Client): Promise<void> {
    const producer = client.producer();
    for (let order = 0; !signal.aborted; order++) {
      const send = { partition: order % task.partitions, value: task.first_value + order, order };
      report("invoke", "send", send);
      producer.send(topic, send.value.toString(16).padStart(16, "0"), { partition: send.partition }).then(
        ({ offset }) => report("ok", "send", { ...send, offset: Number(offset) }),
        (error: unknown) => {
          console.error(error);
          report((error as FlotillaError).outcomeUnknown ? "unknown" : "fail", "send", send);
        },
      );
      await setTimeout(task.interval_ms);
    }
  },

  async reader(client: Client): Promise<void> {
    for await (const record of (await client.reader(topic)).records({ signal })) {
      report("ok", "poll", contentOf(record));
    }
  },

  async member(client: Client): Promise<void> {
    const reportChange = (op: string, fields: object) => (changed: TopicPartition[]) =>
      report("ok", op, { group, partitions: changed.map(({ partition }) => partition), ...fields });
    const consumer = await client.consumer(topic, {
      group,
      autoCommitIntervalMs: 100,
      onAssign: reportChange("owned", { epoch: 0 }),
      onRevoke: reportChange("released", { lost: false }),
      onLost: reportChange("released", { lost: true }),
    });
    for await (const record of consumer.records({ signal })) {
      report("ok", "processed", { group, epoch: 0, ...contentOf(record) });
    }
  },

  async worker(client: Client): Promise<void> {
    await client.work(topic, {
      group,
      signal,
      concurrency: task.concurrency,
      leaseMs: task.lease_ms,
      shutdownTimeoutMs: 120_000,
      async handler(job) {
        const handled = { group, partition: job.partition, offset: Number(job.offset), value: valueOf(job) };
        report("invoke", "handled", handled);
        await setTimeout(task.work_ms);
        const fails = job.attempt === 1 && handled.value % task.fail_every === 0;
        report(fails ? "fail" : "ok", "handled", handled);
        if (fails) throw new Retry("planned failure");
      },
    });
  },

  async import(client: Client): Promise<void> {
    const producer = client.producer({ compression: task.compression });
    for (const record of JSON.parse(readFileSync(task.file, "utf8")) as FileRecord[]) {
      void producer.send(topic, record.value && Buffer.from(record.value), {
        key: record.key && Buffer.from(record.key),
        headers: record.headers.map(([name, value]) => [name, Buffer.from(value)] as const),
        messageId: record.message_id,
        timestampMs: record.timestamp,
      });
    }
    await producer.flush();
  },

  async export(client: Client): Promise<void> {
    const records: FileRecord[] = [];
    for await (const { partition, offset, key, value, headers, messageId, timestampMs } of await client.reader(topic)) {
      records.push({
        partition,
        offset: Number(offset),
        key: key && [...key],
        value: value && [...value],
        headers: headers.map(([name, bytes]) => [name, [...bytes]]),
        message_id: messageId,
        timestamp: timestampMs,
      });
      if (records.length === task.count) break;
    }
    writeFileSync(task.file, JSON.stringify(records));
  },
};

async function main(): Promise<void> {
  await using client = await connect(task.endpoints);
  await roles[task.role](client);
}

void main();
