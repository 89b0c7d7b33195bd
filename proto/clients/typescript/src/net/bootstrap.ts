// The first contact with a cluster.

import { amend, createError, type FlotillaError, invalid, unavailable, UnsupportedError } from "../errors.js";
import { Cluster, type Metadata } from "../generated/flotilla/v1/cluster_pb.js";
import { Condition, now, sharedController } from "../waiting.js";
import type { Transport } from "./transport.js";

/** How long the other endpoints have to respond after the first one. */
const VERIFY_MS = 500;
const TLS_ERROR = /certificate|altnames|does not use TLS|unknown ca|no application protocol/i;
/** Parts of the messages with which a connection fails, and their remedies. */
const REMEDIES = {
  "requires TLS": "set cafile or FLOTILLA_CAFILE",
  "neither a token": "set token, tokenFile or FLOTILLA_TOKEN",
  "requires a client certificate":
    "use the client port (7401 by default) instead of the peer port, or set cert and certKey",
  "no application protocol": "this is not a gRPC port, so use the client port (7401 by default)",
  ECONNREFUSED: "check the endpoints, and that the nodes are running",
};
const DEFAULT_REMEDY = "check the endpoints, and that cafile is the cluster's CA if it uses TLS and unset otherwise";

/** Queries all endpoints, verifies that they belong to one cluster, and stores its ID and nodes. */
export async function bootstrap(transport: Transport, timeoutMs: number, signal?: AbortSignal): Promise<void> {
  const responses = await transport.retry("connect", { timeoutMs, signal }, (ms) => queryAll(transport, ms, signal));
  if (new Set([...responses.values()].map(({ clusterId }) => clusterId)).size > 1) {
    const found = [...responses].map(([endpoint, { clusterId }]) => `${endpoint} is in cluster ${clusterId}`);
    throw invalid(`${found.join(", ")}: pass the endpoints of one cluster`);
  }
  for (const [endpoint, metadata] of responses) {
    transport.settings.clusterId = metadata.clusterId;
    transport.setNodes(metadata.nodes);
    transport.preferred = endpoint;
    if (metadata.controllerNodeId !== 0) break;
  }
}

async function queryAll(transport: Transport, timeoutMs: number, signal?: AbortSignal): Promise<Map<string, Metadata>> {
  const { endpoints } = transport.settings;
  const responses = new Map<string, Metadata>();
  const errors: FlotillaError[] = [];
  const changed = new Condition();
  const calls = sharedController();
  for (const endpoint of endpoints) {
    void query(transport, endpoint, timeoutMs, calls.signal)
      .then(
        (metadata) => responses.set(endpoint, metadata),
        (error: unknown) => errors.push(amend(error)),
      )
      .then(() => changed.notify());
  }
  const isComplete = () => responses.size + errors.length === endpoints.length;
  await changed.until(() => responses.size > 0 || isComplete(), Infinity, signal);
  await changed.until(isComplete, VERIFY_MS, signal);
  calls.abort();
  signal?.throwIfAborted();
  // The client could fail over to that node at any time.
  const outdated = errors.find((error) => error instanceof UnsupportedError && error.metadata.option === "forward");
  if (outdated) throw outdated;
  if (responses.size > 0) return responses;

  const permanent = errors.find((error) => !error.retriable);
  if (permanent) {
    const remedy = remedyFor(permanent.message);
    throw remedy ? amend(permanent, { message: `${permanent.message}; ${remedy}` }) : permanent;
  }
  const causes = errors.map(({ message }) => message);
  const remedies = new Set(causes.map((cause) => remedyFor(cause) ?? DEFAULT_REMEDY));
  const error = unavailable([...causes, ...remedies].join("; "));
  throw causes.every((cause) => TLS_ERROR.test(cause)) ? amend(error, { action: "FAIL" }) : error;
}

async function query(
  transport: Transport,
  endpoint: string,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Metadata> {
  const deadline = now() + timeoutMs;
  if (transport.settings.forward && !(await transport.supportsForwarding(endpoint, timeoutMs, signal))) {
    throw createError(
      "UNSUPPORTED_VERSION",
      `the node at ${endpoint} cannot forward requests: upgrade it, or connect without forward and FLOTILLA_FORWARD`,
      { metadata: { option: "forward" } },
    );
  }
  return transport.call(endpoint, Cluster.method.getMetadata, {}, deadline - now(), signal);
}

function remedyFor(message: string): string | undefined {
  return Object.entries(REMEDIES).find(([symptom]) => message.includes(symptom))?.[1];
}
