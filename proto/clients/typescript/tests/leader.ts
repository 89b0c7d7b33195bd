// The queue protocol of a fake node: partitions with jobs, credit and leases.

import assert from "node:assert/strict";
import {
  Queue,
  type ReceiveRequest_Open,
  type ReceiveRequestSchema,
  type ReceiveResponseSchema,
  SettleRequest_Outcome as Outcome,
  type SettleRequest_Settlement,
} from "../src/generated/flotilla/v1/queue_pb.js";
import { Condition } from "../src/waiting.js";
import type { Call, FakeNode } from "./fake.js";

type ReceiveCall = Call<typeof ReceiveRequestSchema, typeof ReceiveResponseSchema>;

export interface FakeJob {
  /** The value and the delivery ID. */
  id: string;
  priority?: number;
  confirmStart?: boolean;
}

class Partition {
  readonly ready: FakeJob[] = [];
  readonly leased = new Map<string, FakeJob>();
  call: ReceiveCall | undefined;
  limit = 0;
  delivered = 0;

  get credit(): number {
    return Math.max(0, this.limit - this.delivered);
  }
}

export class FakeLeader {
  readonly opens: ReceiveRequest_Open[] = [];
  /** The requests of all streams, such as `limit 2`, `ACK a` or `UNPROCESSED b`. */
  readonly events: string[] = [];
  /** The jobs that extensions report as cancelled. They are not delivered again. */
  readonly cancelled = new Set<string>();
  readonly #partitions: Partition[];
  readonly #streams = new Map<object, Partition>();
  readonly #changed = new Condition();

  /** An older leader ignores `credit_limits`. */
  constructor(
    node: FakeNode,
    partitions = 1,
    private readonly isOlder = false,
  ) {
    node.metadata.partitions = partitions;
    this.#partitions = Array.from({ length: partitions }, () => new Partition());
    node.on(Queue.method.receive, (call) => {
      this.#receive(call);
      this.#changed.notify();
    });
  }

  get credits(): number[] {
    return this.#partitions.map(({ credit }) => credit);
  }

  partition(index = 0): Partition {
    const partition = this.#partitions[index];
    assert(partition);
    return partition;
  }

  add(jobs: FakeJob[], partition = 0): void {
    this.partition(partition).ready.push(...jobs);
    this.#deliver(this.partition(partition));
  }

  /** Sends a notice about leased jobs of the first partition. */
  notify(kind: "cancelled" | "leaseLost", ...ids: string[]): void {
    if (kind === "cancelled") for (const id of ids) this.cancelled.add(id);
    this.partition().call?.reply({
      response: { case: kind, value: { deliveryIds: ids.map((id) => Buffer.from(id)) } },
    });
  }

  /** Waits for an event or a condition. */
  async until(goal: string | (() => boolean)): Promise<void> {
    const isMet = typeof goal === "string" ? () => this.events.includes(goal) : goal;
    // Tests may stop the clock of `now`.
    const isReached = await this.#changed.until(isMet, Infinity, AbortSignal.timeout(60_000));
    assert(isReached, `waiting for ${String(goal)} after ${this.events.join()}`);
  }

  #receive(call: ReceiveCall): void {
    const { request } = call.request;
    if (request.case === "open") this.#open(call, request.value);
    const partition = this.#streams.get(call.stream);
    if (partition?.call?.stream !== call.stream) return;
    if (request.case === "credit") {
      this.events.push(`credit ${request.value.records}`);
      partition.limit += Number(request.value.records);
    } else if (request.case === "creditLimit") {
      this.events.push(`limit ${request.value.records}`);
      partition.limit = Number(request.value.records);
      if (partition.credit > 0 && partition.ready.length === 0) call.reply({ response: { case: "empty", value: {} } });
    } else if (request.case === "settle") {
      const results = request.value.settlements.map((settlement) => this.#settle(partition, settlement));
      call.reply({ response: { case: "settled", value: { results } } });
    }
    this.#deliver(partition);
  }

  #open(call: ReceiveCall, open: ReceiveRequest_Open): void {
    const partition = this.partition(open.partitions[0]?.partition);
    this.opens.push(open);
    this.events.push("open");
    this.#streams.set(call.stream, Object.assign(partition, { call, limit: 0, delivered: 0 }));
    const held = open.held.map((id) => Buffer.from(id).toString());
    for (const id of partition.leased.keys()) if (!held.includes(id)) this.#release(partition, id);
    const creditLimits = open.creditLimits && !this.isOlder;
    call.reply({
      response: { case: "group", value: { creditLimits, customPolicy: { leaseDuration: { seconds: 3600n } } } },
    });
  }

  #settle(partition: Partition, { deliveryId, outcome, unprocessed }: SettleRequest_Settlement) {
    const id = Buffer.from(deliveryId).toString();
    this.events.push(`${unprocessed ? "UNPROCESSED" : Outcome[outcome]} ${id}`);
    if (outcome === Outcome.EXTEND) return { cancelRequested: this.cancelled.has(id) };
    if (outcome === Outcome.RELEASE) this.#release(partition, id);
    else partition.leased.delete(id);
    return {};
  }

  #release({ leased, ready }: Partition, id: string): void {
    const job = leased.get(id);
    leased.delete(id);
    if (job && !this.cancelled.has(id)) ready.push(job);
  }

  #deliver(partition: Partition): void {
    const deliveries = partition.ready.splice(0, partition.credit).map((job) => {
      partition.leased.set(job.id, job);
      const { id, ...fields } = job;
      return { ...fields, topic: "t", deliveryId: Buffer.from(id), record: { value: Buffer.from(id) } };
    });
    partition.delivered += deliveries.length;
    if (deliveries.length > 0) partition.call?.reply({ response: { case: "deliveries", value: { deliveries } } });
  }
}
