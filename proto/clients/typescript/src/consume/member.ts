// Group membership: heartbeats and fencing.

import { randomUUID } from "node:crypto";
import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import { amend, createError, type FlotillaError } from "../errors.js";
import * as pb from "../generated/flotilla/v1/groups_pb.js";
import { ATTEMPT_TIMEOUT_MS } from "../net/retry.js";
import type { Transport } from "../net/transport.js";
import type { ConsumerOptions } from "../options.js";
import { nameOf } from "../records.js";
import { type Condition, now, sleep } from "../waiting.js";

/** How much longer than its long poll a heartbeat may take. */
const RESPONSE_TIMEOUT_MS = 2000;
const INTERVAL_MIN_MS = 50;
const DEFAULT_INTERVAL_MS = 5000;
const DEFAULT_SESSION_MS = 45_000;

/** The time from one join until the member leaves or is fenced. */
export class Membership {
  epoch = 0n;
  expires = Infinity;
  assignment: pb.Assignment | undefined;
  /** The latest entry of each partition that the application may be reading, including revoked ones. */
  owned = new Map<string, pb.Assignment_Entry>();

  hasEnded(): boolean {
    return now() >= this.expires;
  }
}

export function entriesOf(assignment: pb.Assignment): Map<string, pb.Assignment_Entry> {
  return new Map(assignment.entries.map((entry) => [nameOf(entry), entry]));
}

/** False if a seek or a recreated topic has invalidated the positions that were read under the other entry. */
export function isSameOwnership(entry: pb.Assignment_Entry, other: pb.Assignment_Entry | undefined): boolean {
  return entry.assignmentEpoch === other?.assignmentEpoch && entry.topicId === other.topicId;
}

export class Member {
  readonly id = randomUUID();
  current = new Membership();
  /** When the application's last poll returned, or Infinity during a poll. */
  polledAt = now();
  /** The permanent error that has stopped the heartbeats. */
  failure: FlotillaError | undefined;
  lastError: FlotillaError | undefined;
  readonly #closing = new AbortController();
  #heartbeat = new AbortController();
  #number = 0n;
  #intervalMs = DEFAULT_INTERVAL_MS;
  #filter: string | undefined;
  #wasAssigned = false;
  #sendsOwned = true;
  #sendsSubscription = true;
  #instanceDeadline = Infinity;

  constructor(
    readonly transport: Transport,
    private readonly topics: string[],
    readonly options: ConsumerOptions,
    private readonly changed: Condition,
  ) {
    this.#filter = options.filter;
  }

  /** Sends heartbeats until `close` or a permanent error. Never rejects. */
  async run(): Promise<void> {
    const { signal } = this.#closing;
    const options = { timeoutMs: Infinity, signal, shouldRetry: (error: FlotillaError) => this.#recover(error) };
    try {
      for (;;) {
        await this.transport.retry(`send a heartbeat to group ${this.options.group}`, options, () => this.#step());
      }
    } catch (error) {
      if (signal.aborted) return;
      this.failure = amend(error);
      this.current.expires = 0;
      this.changed.notify();
    }
  }

  /** Reports that the application has released the partitions that are not in this assignment. */
  acknowledge(assignment: pb.Assignment): void {
    if (assignment !== this.current.assignment || assignment.entries.length === this.current.owned.size) return;
    this.current.owned = entriesOf(assignment);
    this.#interrupt();
  }

  fence(membership: Membership, cause: string): void {
    if (membership !== this.current) return;
    this.transport.warn(`lost the membership of group ${this.options.group}: ${cause}`);
    membership.expires = 0;
    this.current = new Membership();
    this.#interrupt();
    this.changed.notify();
  }

  async close(): Promise<void> {
    this.#closing.abort();
    this.#heartbeat.abort();
    if (this.#number > 0n) await this.#leave(this.current.epoch);
  }

  async #step(): Promise<void> {
    const { signal } = this.#closing;
    const { maxPollIntervalMs = 300_000 } = this.options;
    const isStalled = () => this.#wasAssigned && now() > this.polledAt + maxPollIntervalMs;
    if (this.current.hasEnded()) {
      this.fence(
        this.current,
        "the session timed out, because the cluster was unreachable or the event loop was blocked",
      );
    }
    if (isStalled()) {
      const { epoch } = this.current;
      this.fence(this.current, `no poll within maxPollIntervalMs (${maxPollIntervalMs})`);
      await this.#leave(epoch);
      while (isStalled() && !signal.aborted) await sleep(INTERVAL_MIN_MS, signal);
      return;
    }
    this.#heartbeat = new AbortController();
    try {
      await this.#renew(this.current, this.#heartbeat.signal);
    } catch (error) {
      if (!this.#heartbeat.signal.aborted) throw error;
    }
  }

  async #renew(membership: Membership, signal: AbortSignal): Promise<void> {
    const { transport, topics } = this;
    const { rebalanceTimeoutMs, rack: rackId } = this.options;
    const rebalanceTimeout = rebalanceTimeoutMs ? durationFromMs(Math.ceil(rebalanceTimeoutMs)) : undefined;
    const isJoining = membership.epoch === 0n;
    // After a failure, a long poll would use up the rest of the session.
    const maxWaitMs = this.#sendsSubscription ? 0 : this.#intervalMs;
    const partitions = Array.from(membership.owned.values(), ({ topic, partition }) => ({ topic, partition }));
    const request = {
      ...this.#request(membership.epoch),
      maxWaitMs,
      subscription: this.#sendsSubscription
        ? { topics, rebalanceTimeout, rackId, clientId: "flotilla-typescript" }
        : undefined,
      owned: this.#sendsOwned ? { partitions } : undefined,
      filter: isJoining && this.#filter ? { expression: this.#filter } : undefined,
      restoreFilter: isJoining && this.#wasAssigned,
    };
    this.#sendsOwned = this.#sendsSubscription = false;
    const sentAt = now();
    const timeoutMs = isJoining ? ATTEMPT_TIMEOUT_MS : maxWaitMs + RESPONSE_TIMEOUT_MS;
    const { memberEpoch, assignment, sessionTimeout, heartbeatInterval } = await transport.call(
      transport.preferred,
      pb.Groups.method.heartbeat,
      request,
      timeoutMs,
      signal,
    );
    if (membership.hasEnded()) return;
    if (assignment) this.#assign(membership, assignment);
    membership.epoch = memberEpoch;
    membership.expires = sentAt + (sessionTimeout ? durationMs(sessionTimeout) : DEFAULT_SESSION_MS);
    if (heartbeatInterval) this.#intervalMs = Math.max(INTERVAL_MIN_MS, durationMs(heartbeatInterval));
    this.#instanceDeadline = Infinity;
    this.changed.notify();
    await sleep(sentAt + (assignment ? INTERVAL_MIN_MS : maxWaitMs) - now(), signal);
  }

  #assign(membership: Membership, assignment: pb.Assignment): void {
    if (this.#filter && !assignment.filter?.expression && !this.#wasAssigned) {
      throw createError(
        "UNSUPPORTED_VERSION",
        `the cluster ignored the filter of group ${this.options.group}: upgrade it to feature level 6`,
      );
    }
    this.#filter = assignment.filter?.expression;
    this.#wasAssigned = this.#sendsOwned = true;
    membership.owned = new Map([...membership.owned, ...entriesOf(assignment)]);
    membership.assignment = assignment;
  }

  /** Prepares the next heartbeat after an error, and returns whether to send it. */
  #recover(error: FlotillaError): boolean {
    this.lastError = error;
    this.#interrupt();
    if (error.reason === "UNRELEASED_INSTANCE_ID") {
      // The previous process keeps the instance ID until its session expires.
      const waitMs = Number(error.metadata.timeout_ms ?? DEFAULT_SESSION_MS);
      if (this.#instanceDeadline === Infinity) this.#instanceDeadline = now() + waitMs;
      return now() < this.#instanceDeadline;
    }
    if (error.action === "REJOIN") this.fence(this.current, error.message);
    return error.action === "REJOIN" || (error.retriable && error.reason !== "GROUP_MAX_SIZE_REACHED");
  }

  /** Replaces the heartbeat in flight with one that has the member's whole state. */
  #interrupt(): void {
    this.#sendsOwned = this.#sendsSubscription = true;
    this.#heartbeat.abort();
  }

  async #leave(epoch: bigint): Promise<void> {
    const { TEMPORARILY, FOREVER } = pb.HeartbeatRequest_Leave;
    const request = { ...this.#request(epoch), leave: this.options.instanceId ? TEMPORARILY : FOREVER };
    try {
      await this.transport.callAny("leave the group", pb.Groups.method.heartbeat, request, {
        timeoutMs: RESPONSE_TIMEOUT_MS,
      });
    } catch {
      // The coordinator removes the member when its session expires.
    }
  }

  #request(memberEpoch: bigint) {
    return {
      groupId: this.options.group,
      groupType: pb.GroupType.CONSUMER,
      memberId: this.id,
      memberEpoch,
      instanceId: this.options.instanceId,
      heartbeatNumber: ++this.#number,
      startAtEnd: this.options.start === "latest",
      supportsFilter: true,
    };
  }
}
