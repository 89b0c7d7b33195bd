// The partitions and leaders of the topics in use.

import { amend, createError, FlotillaError, PermissionDeniedError, unavailable } from "../errors.js";
import { Cluster } from "../generated/flotilla/v1/cluster_pb.js";
import { nameOf, type TopicPartition } from "../records.js";
import { Condition, now, onAbort } from "../waiting.js";
import { isWrongCluster } from "./status.js";
import type { Transport } from "./transport.js";

export const REFRESH_INTERVAL_MS = 1000;
const REFRESH_TIMEOUT_MS = 2000;
/** A node can briefly omit a new topic. */
const UNKNOWN_TOPIC_WAIT_MS = 1000;
/** How long a replaced leader has to respond to the calls in flight. */
const PREVIOUS_LEADER_GRACE_MS = 500;

export interface Leader {
  /** Empty if no leader is known. */
  endpoint: string;
  epoch: bigint;
  topicId: string;
}

interface Route {
  leader: Leader;
  /** The calls in flight to this leader. */
  calls: Set<AbortController>;
}

interface LookupOptions {
  /** A partition that must exist. */
  partition?: number;
  /** Whether to query a node even if the topic is cached. */
  fresh?: boolean;
  timeoutMs?: number;
  signal?: AbortSignal;
}

export class Routes {
  readonly refreshed = new Condition();
  /** The routes of each topic, indexed by partition. */
  readonly #topics = new Map<string, Route[]>();
  #epoch = -1n;
  #isRefreshing = false;

  constructor(readonly transport: Transport) {
    const timer = setInterval(() => void this.#refreshAll(), REFRESH_INTERVAL_MS).unref();
    onAbort(transport.signal, () => clearInterval(timer));
  }

  /** Returns 0 unless the topic is cached. */
  partitionCount(topic: string): number {
    return this.#topics.get(topic)?.length ?? 0;
  }

  /** Returns a topic's partition count, or throws `NotFoundError`. */
  async lookup(topic: string, { partition = 0, fresh = false, ...options }: LookupOptions = {}): Promise<number> {
    if (!fresh && partition < this.partitionCount(topic)) return this.partitionCount(topic);
    let missingSince: number | undefined;
    return this.transport.retry(`look up topic ${topic}`, options, async (timeoutMs) => {
      const isCurrent = await this.#refresh([topic], timeoutMs, options.signal).catch((error: unknown) => {
        throw error instanceof FlotillaError ? amend(error, { outcomeUnknown: false }) : error;
      });
      const count = this.partitionCount(topic);
      if (partition < count) return count;
      if (!isCurrent) throw unavailable(`no node has current metadata for topic ${topic}`);
      missingSince ??= now();
      const defect = count
        ? `has no partition ${partition}: pass 0 to ${count - 1}`
        : "does not exist: create it first";
      const action = now() < missingSince + UNKNOWN_TOPIC_WAIT_MS ? "RETRY" : "FAIL";
      throw createError("UNKNOWN_TOPIC_OR_PARTITION", `topic ${topic} ${defect}`, { action });
    });
  }

  /** Discards a topic, and interrupts the calls that use it so that they look it up again. */
  forget(topic: string): void {
    this.#topics.get(topic)?.forEach(interrupt);
    this.#topics.delete(topic);
  }

  /**
   * Runs one attempt at a leader, or at the node that forwards to it. Updates the route from its error, and aborts it if
   * the leader is replaced.
   */
  async atLeader<T>(
    target: TopicPartition,
    timeoutMs: number,
    signal: AbortSignal | undefined,
    attempt: (leader: Leader, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    await this.lookup(target.topic, { partition: target.partition, timeoutMs, signal });
    const route = this.#topics.get(target.topic)?.[target.partition];
    if (!route?.leader.endpoint) {
      void this.#refreshAll();
      throw createError("LEADER_NOT_AVAILABLE", `partition ${nameOf(target)} has no leader`, { action: "RETRY" });
    }
    const { forward } = this.transport.settings;
    const call = new AbortController();
    const unsubscribe = onAbort(signal, () => call.abort(signal?.reason));
    route.calls.add(call);
    try {
      return await attempt(
        forward ? { ...route.leader, endpoint: this.transport.preferred } : route.leader,
        call.signal,
      );
    } catch (error) {
      if (error instanceof FlotillaError && error.retriable) {
        const { leader_endpoint: endpoint = "", leader_epoch: epoch = "0" } = error.metadata;
        if (BigInt(epoch) > route.leader.epoch) update(route, { ...route.leader, endpoint, epoch: BigInt(epoch) });
        void this.#refreshAll();
        // No other node can serve the request.
        if (isWrongCluster(error) && !forward) throw amend(error, { action: "FAIL" });
      }
      throw error;
    } finally {
      route.calls.delete(call);
      unsubscribe();
    }
  }

  /** Never rejects. The calls that depend on the routes report persistent failures. */
  async #refreshAll(): Promise<void> {
    if (this.#isRefreshing || this.#topics.size === 0) return;
    this.#isRefreshing = true;
    const topics = [...this.#topics.keys()];
    try {
      await this.#refresh(topics, REFRESH_TIMEOUT_MS);
    } catch (error) {
      // One topic fails the whole request. Those that are still allowed are looked up again.
      if (error instanceof PermissionDeniedError) for (const topic of topics) this.forget(topic);
    } finally {
      this.#isRefreshing = false;
    }
  }

  /** Returns whether the response proves that the topics it omits do not exist. */
  async #refresh(topics: string[], timeoutMs: number, signal?: AbortSignal): Promise<boolean> {
    const { transport } = this;
    const endpoint = transport.preferred;
    const metadata = await transport.call(
      endpoint,
      Cluster.method.getMetadata,
      { topics },
      Math.min(timeoutMs, REFRESH_TIMEOUT_MS),
      signal,
    );
    const isUsable = metadata.metadataEpoch >= this.#epoch && metadata.clusterId === transport.settings.clusterId;
    const isCurrent = isUsable && metadata.controllerNodeId !== 0;
    if (!isCurrent) transport.avoid(endpoint);
    if (!isUsable) return false;
    this.#epoch = metadata.metadataEpoch;
    const nodes = new Map(metadata.nodes.map((node) => [node.nodeId, node.endpoint]));
    const missing = new Set(topics);
    for (const { topic, topicId, leaders, deleted } of metadata.topics) {
      if (deleted || leaders.length === 0) continue;
      missing.delete(topic);
      this.#merge(
        topic,
        leaders.map(({ nodeId, leaderEpoch }) => ({ endpoint: nodes.get(nodeId) ?? "", epoch: leaderEpoch, topicId })),
      );
    }
    if (isCurrent) for (const topic of missing) this.forget(topic);
    transport.setNodes(metadata.nodes);
    this.refreshed.notify();
    return isCurrent;
  }

  #merge(topic: string, leaders: Leader[]): void {
    if (this.#topics.get(topic)?.[0]?.leader.topicId !== leaders[0]?.topicId) this.forget(topic);
    const routes = this.#topics.get(topic) ?? [];
    for (const [partition, leader] of leaders.entries()) {
      update((routes[partition] ??= { leader, calls: new Set() }), leader);
    }
    this.#topics.set(topic, routes);
  }
}

function update(route: Route, leader: Leader): void {
  if (!leader.endpoint || (route.leader.endpoint && leader.epoch < route.leader.epoch)) return;
  if (leader.endpoint !== route.leader.endpoint) interrupt(route);
  route.leader = leader;
}

function interrupt(route: Route): void {
  for (const call of route.calls) {
    const abort = () => call.abort(unavailable("the previous leader did not respond", true));
    setTimeout(abort, PREVIOUS_LEADER_GRACE_MS).unref();
  }
  route.calls.clear();
}
