// Offset commits of a group member.

import { amend, createError, type FlotillaError, NotFoundError } from "../errors.js";
import type { Error as WireError } from "../generated/flotilla/v1/errors_pb.js";
import { type Assignment_Entry, Groups } from "../generated/flotilla/v1/groups_pb.js";
import { fromWire } from "../net/status.js";
import type { CommitBarrier } from "../produce/outcomes.js";
import { nameOf } from "../records.js";
import type { Checkpoint } from "./cursor.js";
import { isSameOwnership, type Member, type Membership } from "./member.js";

export const OFFSETS_PER_REQUEST = 10_000;
/** Leaves a final commit the time to try another node. */
const COMMIT_ATTEMPT_MS = 4000;

/** How far the application has processed an assigned partition. */
export interface Progress {
  readonly entry: Assignment_Entry;
  processed: Checkpoint;
  /** The latest processed position whose results are stored, and the number of the commit that has waited for them. */
  committable?: { position: Checkpoint; number: number };
  /** Unset if the outcome of the last commit is unknown. */
  committed?: Checkpoint["offset"];
  /** The number of the last commit that included the partition. */
  commitNumber?: bigint;
}

/** How a commit waits for the records that the client has sent. */
export interface Precondition {
  timeoutMs: number;
  signal: AbortSignal | undefined;
  /** Called after the wait. Returns whether to commit. */
  check(): boolean;
}

/** Commits may overlap: each attempt sends the latest committable positions, and the coordinator orders them by their number. */
export class Committer {
  #number = 0n;
  #waits = 0;

  constructor(
    private readonly member: Member,
    private readonly barrier: CommitBarrier,
    private readonly signal: AbortSignal,
  ) {}

  /** Commits the processed positions that have changed, once the records that were sent so far are stored. */
  async commit(
    membership: Membership,
    partitions: Progress[],
    timeoutMs: number,
    results: Precondition,
  ): Promise<void> {
    const number = ++this.#waits;
    const positions = partitions.map((progress) => [progress, progress.processed] as const);
    if (positions.some(([{ committed }, { offset }]) => typeof offset === "bigint" && offset !== committed)) {
      await this.barrier.wait(results.timeoutMs, results.signal);
      if (!results.check()) return;
    }
    for (const [progress, position] of positions) {
      if (number > (progress.committable?.number ?? 0)) progress.committable = { position, number };
    }
    const { member, signal } = this;
    const shouldRetry = (error: FlotillaError) => recoverCommit(member, membership, error);
    const options = { timeoutMs, attemptTimeoutMs: COMMIT_ATTEMPT_MS, signal, shouldRetry };
    for (let at = 0; at < partitions.length; at += OFFSETS_PER_REQUEST) {
      await member.transport.retry(`commit to group ${member.options.group}`, options, (ms) =>
        this.#attempt(membership, partitions.slice(at, at + OFFSETS_PER_REQUEST), ms),
      );
    }
  }

  async #attempt(membership: Membership, partitions: Progress[], timeoutMs: number): Promise<void> {
    const { transport, options, id: memberId } = this.member;
    if (membership.hasEnded()) {
      throw createError(
        "FENCED_MEMBER_EPOCH",
        `the consumer has lost its partitions in group ${options.group}: uncommitted records are delivered again`,
        { action: "REJOIN" },
      );
    }
    const commitNumber = ++this.#number;
    const sent = new Map<string, [Progress, bigint]>();
    const offsets = [];
    const errors = [];
    for (const progress of partitions) {
      const { entry } = progress;
      const { offset, leaderEpoch } = progress.committable?.position ?? {};
      if (offset === progress.committed || typeof offset !== "bigint") continue;
      if (!isSameOwnership(entry, membership.owned.get(nameOf(entry)))) {
        errors.push(createError("STALE_MEMBER_EPOCH", `${nameOf(entry)} was reset or reassigned: poll to continue`));
        continue;
      }
      progress.committed = undefined;
      progress.commitNumber = commitNumber;
      sent.set(nameOf(entry), [progress, offset]);
      offsets.push(toOffsetCommit(entry, offset, leaderEpoch));
    }
    if (offsets.length > 0) {
      const request = { groupId: options.group, memberId, memberEpoch: membership.epoch, commitNumber, offsets };
      const response = await transport.call(
        transport.preferred,
        Groups.method.commitOffsets,
        request,
        timeoutMs,
        this.signal,
      );
      for (const failed of response.errors) {
        if (!failed.error) continue;
        sent.delete(nameOf(failed));
        errors.push(commitError(failed.error));
      }
      for (const [progress, offset] of sent.values()) {
        if (progress.commitNumber === commitNumber) progress.committed = offset;
      }
    }
    // Permanent errors recur, so they are reported once the other partitions are committed.
    const error = errors.find(({ action }) => action !== "FAIL") ?? errors[0];
    if (error) throw error;
  }
}

/** The error of one partition in a commit. An unknown topic is permanent, because the topic with this ID was deleted. */
export function commitError(wire: WireError): FlotillaError {
  const error = fromWire(wire);
  return error instanceof NotFoundError ? amend(error, { action: "FAIL" }) : error;
}

/** Applies the error of a commit to the member, and returns whether to retry. */
export function recoverCommit(member: Member, membership: Membership, error: FlotillaError): boolean {
  if (error.action === "REJOIN") member.fence(membership, error.message);
  return error.retriable || error.action === "REFRESH_MEMBER";
}

export function toOffsetCommit({ topic, partition, topicId }: Assignment_Entry, offset: bigint, leaderEpoch?: bigint) {
  return { topic, partition, topicId, committedOffset: offset, committedLeaderEpoch: leaderEpoch };
}
