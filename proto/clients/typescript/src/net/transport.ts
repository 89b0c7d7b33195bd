// gRPC connections to the nodes, with credentials and the cluster ID.

import { isIP } from "node:net";
import { checkServerIdentity, createSecureContext } from "node:tls";
import {
  create,
  type DescMessage,
  type DescMethod,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import * as grpc from "@grpc/grpc-js";
import {
  amend,
  AuthenticationError,
  closed,
  createError,
  describe,
  type FlotillaError,
  unavailable,
  UnavailableError,
} from "../errors.js";
import { Cluster } from "../generated/flotilla/v1/cluster_pb.js";
import { traceHeaders } from "../tracing.js";
import { deferred, now, onAbort, sharedController } from "../waiting.js";
import { Addresses, type NodeAddress } from "./addresses.js";
import { readToken } from "./credentials.js";
import { Backoff, type RetryOptions, type Warn } from "./retry.js";
import type { Settings } from "./settings.js";
import { fromStatus, isWrongCluster } from "./status.js";

/** Calls above a node's `streams_per_connection` (256 by default) would wait behind long polls. */
const CALLS_PER_CONNECTION = 100;
const TOKEN_RELOAD_MS = 10_000;
const CLUSTER_ID = "flotilla-cluster-id";
const FORWARD = "flotilla-forward";
const CHANNEL_OPTIONS: grpc.ChannelOptions = {
  "grpc.max_receive_message_length": 72 << 20,
  "grpc-node.flow_control_window": 4 << 20,
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 5000,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1000,
  "grpc.dns_min_time_between_resolutions_ms": 1000,
  "grpc.service_config_disable_resolution": 1,
  // Round robin reaches the other addresses of a name whose first node has no controller.
  "grpc.service_config": JSON.stringify({ loadBalancingConfig: [{ round_robin: {} }] }),
  "grpc.use_local_subchannel_pool": 1,
  "grpc.enable_retries": 0,
  "grpc.enable_channelz": 0,
  "grpc.enable_http_proxy": 0,
};

type Method<I, O> = DescMethod & { input: I; output: O };

interface Connection {
  client: grpc.Client;
  calls: number;
}

export interface Duplex<I extends DescMessage> {
  write(request: MessageInitShape<I>): void;
  cancel(): void;
  /** Resolves after `cancel`, and rejects if the stream ends for another reason. */
  ended: Promise<void>;
}

export class Transport {
  /** The endpoint for requests that any node accepts. */
  preferred: string;
  /** The bootstrap endpoints and, unless requests are forwarded, the advertised ones. */
  endpoints: string[];
  readonly addresses: Addresses;
  readonly #pools = new Map<string, Connection[]>();
  /** The endpoints whose last response came from another cluster. */
  readonly #foreign = new Set<string>();
  readonly #closing = sharedController();
  #tokenReadAt = now();

  constructor(
    readonly settings: Settings,
    readonly warn: Warn,
  ) {
    this.endpoints = settings.endpoints;
    this.addresses = new Addresses(settings.endpoints);
    this.preferred = settings.endpoints[0] ?? "";
  }

  /** Aborted by `close`, with a `ClosedError`. */
  get signal(): AbortSignal {
    return this.#closing.signal;
  }

  /** Sends one request, and returns the last response. On the wire, this is the same as a stream with one request. */
  async call<I extends DescMessage, O extends DescMessage>(
    endpoint: string,
    method: Method<I, O>,
    request: MessageInitShape<I>,
    timeoutMs: number,
    signal?: AbortSignal,
    onResponse?: () => void,
  ): Promise<MessageShape<O>> {
    let response: MessageShape<O> | undefined;
    const { call, ended } = this.#start(endpoint, method, timeoutMs, signal, (message) => {
      response = message;
      onResponse?.();
    });
    call.end(request);
    await ended;
    if (!response) throw unavailable(`${endpoint} ended the call without a response`, true);
    this.#foreign.delete(endpoint);
    return response;
  }

  /** Performs the cluster ID handshake, whose refusal reports whether the node can forward requests. */
  async supportsForwarding(endpoint: string, timeoutMs: number, signal: AbortSignal): Promise<boolean> {
    let refusal: grpc.Metadata | undefined;
    const { call, ended } = this.#start(endpoint, Cluster.method.getMetadata, timeoutMs, signal, () => undefined, "?");
    call.on("error", ({ metadata }: grpc.ServiceError) => (refusal = metadata));
    call.end({});
    await ended.catch((error: unknown) => {
      if (!refusal?.get(CLUSTER_ID).length) throw error;
    });
    return refusal?.get(FORWARD)[0] === "true";
  }

  /** Sends a request that any node accepts, with retries. */
  callAny<I extends DescMessage, O extends DescMessage>(
    operation: string,
    method: Method<I, O>,
    request: MessageInitShape<I>,
    options: RetryOptions = {},
  ): Promise<MessageShape<O>> {
    return this.retry(operation, options, (timeoutMs) =>
      this.call(this.preferred, method, request, timeoutMs, options.signal),
    );
  }

  /** Retries `attempt`, by default for the client's timeout. */
  retry<T>(operation: string, options: RetryOptions, attempt: (timeoutMs: number) => Promise<T>): Promise<T> {
    return new Backoff(operation, this.warn, { timeoutMs: this.settings.timeoutMs, ...options }).run(attempt);
  }

  stream<I extends DescMessage, O extends DescMessage>(
    endpoint: string,
    method: Method<I, O>,
    signal: AbortSignal,
    onMessage: (message: MessageShape<O>) => void,
  ): Duplex<I> {
    const { call, ended, end } = this.#start(endpoint, method, Infinity, signal, onMessage);
    let isCancelled = false;
    return {
      write: (request) => call.write(request),
      cancel: () => {
        isCancelled = true;
        end();
      },
      ended: ended.then(() => {
        if (!isCancelled) throw unavailable(`${endpoint} closed the stream`, true);
      }),
    };
  }

  /** Selects the next endpoint if this one is the preferred one. */
  avoid(endpoint: string): void {
    if (endpoint !== this.preferred) return;
    this.preferred = this.endpoints[(this.endpoints.indexOf(endpoint) + 1) % this.endpoints.length] ?? endpoint;
  }

  setNodes(nodes: readonly NodeAddress[]): void {
    if (this.settings.forward) return;
    this.addresses.advertised = nodes.flatMap(({ nodeId, endpoint }) => (endpoint ? [{ nodeId, endpoint }] : []));
    const advertised = this.addresses.advertised.map(({ endpoint }) => endpoint);
    this.endpoints = [...new Set([...this.settings.endpoints, ...advertised])];
    for (const [endpoint, pool] of this.#pools) {
      if (this.endpoints.includes(endpoint) || pool.some(({ calls }) => calls > 0)) continue;
      this.avoid(endpoint);
      this.#disconnect(endpoint);
    }
  }

  close(): void {
    this.#closing.abort(closed("client"));
    for (const endpoint of this.#pools.keys()) this.#disconnect(endpoint);
  }

  #start<I extends DescMessage, O extends DescMessage>(
    endpoint: string,
    method: Method<I, O>,
    timeoutMs: number,
    signal: AbortSignal | undefined,
    onMessage: (message: MessageShape<O>) => void,
    clusterId = this.settings.clusterId,
  ) {
    this.signal.throwIfAborted();
    signal?.throwIfAborted();
    const headers = this.#headers(method, clusterId);
    const { token } = this.settings;
    const connection = this.#connection(endpoint);
    const call = connection.client.makeBidiStreamRequest(
      `/${method.parent.typeName}/${method.name}`,
      (request: MessageInitShape<I>) => Buffer.from(toBinary<I>(method.input, create<I>(method.input, request))),
      (bytes) => fromBinary<O>(method.output, bytes),
      headers,
      { deadline: Date.now() + Math.ceil(timeoutMs) },
    );
    connection.calls++;
    const { promise: ended, resolve, reject } = deferred();
    let hasEnded = false;
    const end = (failure?: { error: unknown }) => {
      if (hasEnded) return;
      hasEnded = true;
      connection.calls--;
      for (const unsubscribe of subscriptions) unsubscribe();
      call.cancel();
      if (failure) reject(failure.error);
      else resolve();
    };
    const subscriptions = [signal, this.signal].map((source) => onAbort(source, () => end({ error: source?.reason })));
    call.on("data", (message: MessageShape<O>) => {
      this.addresses.markReached(endpoint);
      try {
        if (!hasEnded) onMessage(message);
      } catch (error) {
        end({ error });
      }
    });
    call.on("error", (status: grpc.ServiceError) => {
      if (hasEnded) return;
      const error = fromStatus(status, endpoint, (failure) => this.addresses.explain(failure, endpoint));
      end({ error: this.#interpret(error, endpoint, token) });
    });
    call.on("end", () => end());
    return { call, ended, end };
  }

  #interpret(error: FlotillaError, endpoint: string, sentToken: string | undefined): FlotillaError {
    if (error instanceof AuthenticationError) {
      this.#reloadToken();
      return this.settings.token === sentToken ? error : amend(error, { action: "RETRY" });
    }
    if (isWrongCluster(error)) {
      this.#foreign.add(endpoint);
      this.avoid(endpoint);
      return this.endpoints.every((known) => this.#foreign.has(known)) ? error : amend(error, { action: "RETRY" });
    }
    if (error instanceof UnavailableError || error.reason === "STORAGE_FAILURE") this.avoid(endpoint);
    return error;
  }

  #headers(method: DescMethod, clusterId: string | undefined): grpc.Metadata {
    if (now() >= this.#tokenReadAt + TOKEN_RELOAD_MS) this.#reloadToken();
    const { token, forward } = this.settings;
    const headers = new grpc.Metadata();
    if (token) headers.set("authorization", `Bearer ${token}`);
    if (clusterId) headers.set(CLUSTER_ID, clusterId);
    if (forward) headers.set(FORWARD, "true");
    // Background calls inherit an unrelated context, and a produce request has its context in the message.
    if (["Admin", "Changes"].includes(method.parent.name)) {
      // gRPC throws on other characters, which a `TraceState` of the application may contain.
      for (const [name, value] of Object.entries(traceHeaders())) if (/^[ -~]+$/.test(value)) headers.set(name, value);
    }
    return headers;
  }

  #reloadToken(): void {
    this.#tokenReadAt = now();
    try {
      if (this.settings.tokenFile) this.settings.token = readToken(this.settings.tokenFile);
    } catch (error) {
      this.warn(`using the previous token: ${describe(error)}`);
    }
  }

  #connection(endpoint: string): Connection {
    const pool = this.#pools.get(endpoint) ?? [];
    let connection = pool.find(({ calls }) => calls < CALLS_PER_CONNECTION);
    if (!connection) {
      connection = { client: this.#connect(endpoint), calls: 0 };
      this.#pools.set(endpoint, [...pool, connection]);
    }
    return connection;
  }

  #connect(endpoint: string): grpc.Client {
    const { tls, token, allowPlaintext } = this.settings;
    const host = endpoint.replace(/^\[|\]?:\d+$/g, "");
    if (!tls) {
      const isLoopback = /^(localhost|::1)$/i.test(host) || (isIP(host) === 4 && host.startsWith("127."));
      if (token && !allowPlaintext && !isLoopback) {
        this.avoid(endpoint);
        throw createError(
          "UNAUTHENTICATED",
          `refusing to send the token to ${endpoint} without TLS: set cafile, or set allowPlaintext or FLOTILLA_ALLOW_PLAINTEXT if the network is trusted`,
        );
      }
      return new grpc.Client(`dns:${endpoint}`, grpc.credentials.createInsecure(), CHANNEL_OPTIONS);
    }
    // grpc-js always sends a server name, and TLS does not allow an IP address there. The certificate is still verified
    // against the address.
    const serverName = isIP(host)
      ? { "grpc.ssl_target_name_override": "flotilla.invalid", "grpc.default_authority": endpoint }
      : {};
    const credentials = grpc.credentials.createFromSecureContext(createSecureContext(tls), {
      checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
    });
    return new grpc.Client(`dns:${endpoint}`, credentials, { ...CHANNEL_OPTIONS, ...serverName });
  }

  #disconnect(endpoint: string): void {
    for (const { client } of this.#pools.get(endpoint) ?? []) client.close();
    this.#pools.delete(endpoint);
  }
}
