// The first contact with a cluster.

import { amend, type FlotillaError, invalid, unavailable } from "../errors.js";
import { Cluster, type Metadata } from "../generated/flotilla/v1/cluster_pb.js";
import { Condition, sharedController } from "../waiting.js";
import type { Transport } from "./transport.js";

/** How long the other endpoints have to respond after the first one. */
const VERIFY_MS = 500;
const CERTIFICATE_ERROR = /certificate|altnames|does not use TLS|unknown ca/i;

/** Queries all endpoints, verifies that they belong to one cluster, and stores its ID and nodes. */
export async function bootstrap(transport: Transport, timeoutMs: number, signal?: AbortSignal): Promise<void> {
  const responses = await transport.retry("connect", { timeoutMs, signal }, (ms) => queryAll(transport, ms, signal));
  if (new Set([...responses.values()].map(({ clusterId }) => clusterId)).size > 1) {
    const found = [...responses].map(([endpoint, { clusterId }]) => `${endpoint} is in cluster ${clusterId}`);
    throw invalid(`${found.join(", ")}: pass the endpoints of one cluster`);
  }
  for (const [endpoint, metadata] of responses) {
    transport.settings.clusterId = metadata.clusterId;
    transport.setNodes(metadata.nodes.map((node) => node.endpoint).filter(Boolean));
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
    void transport
      .call(endpoint, Cluster.method.getMetadata, {}, timeoutMs, calls.signal)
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
  if (responses.size > 0) return responses;

  const permanent = errors.find((error) => !error.retriable);
  if (permanent?.message.includes("requires TLS")) {
    throw amend(permanent, { message: `${permanent.message}; set cafile or FLOTILLA_CAFILE` });
  }
  if (permanent) throw permanent;
  const causes = errors.map(({ message }) => message);
  const error = unavailable(
    `${causes.join("; ")}; check the endpoints, and that cafile is the cluster's CA if it uses TLS and unset otherwise`,
  );
  throw causes.every((cause) => CERTIFICATE_ERROR.test(cause)) ? amend(error, { action: "FAIL" }) : error;
}
