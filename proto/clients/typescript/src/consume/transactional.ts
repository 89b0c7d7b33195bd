// The offsets of a consumer that commits them in transactions.

import * as check from "../check.js";
import { createError, type FlotillaError, unavailable } from "../errors.js";
import type { PartitionError } from "../generated/flotilla/v1/errors_pb.js";
import { Groups } from "../generated/flotilla/v1/groups_pb.js";
import { ATTEMPT_TIMEOUT_MS } from "../net/retry.js";
import { fromWire } from "../net/status.js";
import { type ConsumedRecord, nameOf, type TopicPartitionOffset } from "../records.js";
import type { FetchBuffer } from "./buffer.js";
import { commitError, OFFSETS_PER_REQUEST, type Progress, recoverCommit, toOffsetCommit } from "./commits.js";
import type { Checkpoint } from "./cursor.js";
import { isSameOwnership, type Member, type Membership } from "./member.js";

type Positions = [Progress, Checkpoint & { offset: bigint }][];

export interface OffsetsRequest {
  groupId: string;
  memberId: string;
  memberEpoch: bigint;
  offsets: ReturnType<typeof toOffsetCommit>[];
}

export class TransactionalOffsets {
  /** For each partition, the offset of the first record that was returned, and the one after the last since a rewind. */
  readonly #returned = new WeakMap<Progress, { first: bigint; next?: bigint }>();
  /** Whether a partition with uncommitted records was lost. Another member receives them, so their results must abort. */
  #isTorn = false;

  constructor(
    private readonly member: Member,
    private readonly buffer: FetchBuffer,
    private readonly owned: ReadonlyMap<string, Progress>,
    private readonly membership: () => Membership,
  ) {}

  get clusterId(): string | undefined {
    return this.member.transport.settings.clusterId;
  }

  /** Starts a partition at its committed offset, once no open transaction can change that. */
  start(progress: Progress): void {
    const locate = (signal: AbortSignal) => this.#fetchStable(progress, signal);
    progress.processed = { offset: "earliest", topicId: progress.entry.topicId, locate };
    this.buffer.start(progress.entry, progress.processed);
  }

  onReturned(records: ConsumedRecord[]): void {
    for (const record of records) {
      const progress = this.owned.get(nameOf(record));
      if (!progress) continue;
      this.#returned.set(progress, {
        first: this.#returned.get(progress)?.first ?? record.offset,
        next: record.offset + 1n,
      });
    }
  }

  onDropped(progress: Progress): void {
    const { next } = this.#returned.get(progress) ?? {};
    const { committed } = progress;
    if (next !== undefined && (typeof committed !== "bigint" || committed < next)) this.#isTorn = true;
  }

  /** Delivers the uncommitted records again. */
  rewind(): void {
    if (this.buffer.signal.aborted) return;
    this.#isTorn = false;
    for (const progress of this.owned.values()) {
      const returned = this.#returned.get(progress);
      if (returned) returned.next = undefined;
      this.start(progress);
    }
  }

  /** Returns the positions to commit: the given ones, or else those after all returned records. */
  select(explicit?: readonly TopicPartitionOffset[]): Positions {
    this.buffer.signal.throwIfAborted();
    for (const entry of explicit ?? []) {
      this.buffer.cursorOf(entry);
      check.offset("offset", entry.offset);
    }
    const given = explicit && new Map(explicit.map((entry) => [nameOf(entry), entry.offset]));
    return [...this.owned].flatMap(([name, progress]): Positions => {
      const { position } = this.buffer.cursorOf(progress.entry);
      const offset = given ? given.get(name) : position.offset;
      return typeof offset === "bigint" && offset !== progress.committed ? [[progress, { ...position, offset }]] : [];
    });
  }

  /** Adds positions to a transaction through `send`. Returns a function to call once the transaction has committed. */
  async add(
    positions: Positions,
    signal: AbortSignal,
    send: (request: OffsetsRequest, timeoutMs: number) => Promise<PartitionError[]>,
  ): Promise<() => void> {
    const { member } = this;
    const { group } = member.options;
    const membership = this.membership();
    const shouldRetry = (error: FlotillaError) => recoverCommit(member, membership, error) || error.outcomeUnknown;
    const checkOwnership = () => {
      const hasMoved = ([{ entry }]: Positions[number]) => !isSameOwnership(entry, membership.owned.get(nameOf(entry)));
      if (!this.#isTorn && !membership.hasEnded() && !positions.some(hasMoved)) return;
      throw createError(
        "FENCED_MEMBER_EPOCH",
        `partitions with uncommitted records of group ${group} were reassigned or reset`,
      );
    };
    checkOwnership();
    for (let at = 0; at < positions.length; at += OFFSETS_PER_REQUEST) {
      const offsets = positions
        .slice(at, at + OFFSETS_PER_REQUEST)
        .map(([{ entry }, { offset, leaderEpoch }]) => toOffsetCommit(entry, offset, leaderEpoch));
      await member.transport.retry(`add the offsets of group ${group}`, { signal, shouldRetry }, async (timeoutMs) => {
        checkOwnership();
        const request = { groupId: group, memberId: member.id, memberEpoch: membership.epoch, offsets };
        for (const { error } of await send(request, timeoutMs)) if (error) throw commitError(error);
      });
    }
    return () => {
      for (const [progress, { offset }] of positions) progress.committed = offset;
    };
  }

  async #fetchStable(progress: Progress, signal: AbortSignal): Promise<Checkpoint> {
    const { transport, options } = this.member;
    const { topic, partition, topicId } = progress.entry;
    const request = { groupId: options.group, partitions: [{ topic, partition }], requireStable: true };
    const { offsets, errors } = await transport.call(
      transport.preferred,
      Groups.method.fetchOffsets,
      request,
      ATTEMPT_TIMEOUT_MS,
      signal,
    );
    const [failed] = errors;
    if (failed) throw failed.error ? fromWire(failed.error) : unavailable(`no offset for ${nameOf(progress.entry)}`);
    const stored = offsets.find((entry) => entry.committedOffset >= 0n && (entry.topicId ?? topicId) === topicId);
    progress.committed = stored?.committedOffset;
    const offset = progress.committed ?? this.#returned.get(progress)?.first ?? options.start ?? "earliest";
    return { offset, leaderEpoch: stored?.committedLeaderEpoch, topicId };
  }
}
