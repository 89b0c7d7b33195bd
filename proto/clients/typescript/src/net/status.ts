// Converts the two wire encodings of errors, gRPC statuses and `flotilla.v1.Error`, to `FlotillaError`.

import { fromBinary } from "@bufbuild/protobuf";
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { AnySchema, durationMs, DurationSchema } from "@bufbuild/protobuf/wkt";
import { status as Code, type StatusObject } from "@grpc/grpc-js";
import { createError, type FlotillaError } from "../errors.js";
import * as pb from "../generated/flotilla/v1/errors_pb.js";

const REASONS_BY_CODE: Partial<Record<Code, string>> = {
  [Code.UNIMPLEMENTED]: "UNSUPPORTED_VERSION",
  [Code.OUT_OF_RANGE]: "BATCH_TOO_LARGE",
  [Code.UNAUTHENTICATED]: "UNAUTHENTICATED",
  [Code.PERMISSION_DENIED]: "PERMISSION_DENIED",
  [Code.INVALID_ARGUMENT]: "INVALID_ARGUMENT",
};

export function fromWire(error: pb.Error): FlotillaError {
  const nameOf = (names: Record<number, string>, value: number) => (value === 0 ? undefined : names[value]);
  return createError(nameOf(pb.ErrorReason, error.reason) ?? "UNSPECIFIED", error.message, {
    action: nameOf(pb.ErrorAction, error.action),
    outcomeUnknown: error.outcomeUnknown,
    retryAfterMs: error.retryAfter && durationMs(error.retryAfter),
    metadata: {
      ...error.metadata,
      ...(error.leader && { leader_endpoint: error.leader.endpoint, leader_epoch: String(error.leader.leaderEpoch) }),
    },
  });
}

/** `explain` amends the errors of the connection, as opposed to those of a node. */
export function fromStatus(
  status: StatusObject,
  endpoint: string,
  explain: (error: FlotillaError) => FlotillaError,
): FlotillaError {
  try {
    const error = fromDetails(status);
    if (error) return error;
  } catch {
    // Details that cannot be decoded are not from a node, so the status code decides.
  }
  const cause = status.details.replace(/^.*Last error: (Error: )?|\.?\s*Resolution note:\s*$/g, "").trim();
  const message = `${endpoint}: ${cause.includes("wrong version number") ? "the server does not use TLS" : cause}`;
  const reason = REASONS_BY_CODE[status.code];
  const remedy = status.code === Code.UNIMPLEMENTED && !cause ? "the node lacks this call: upgrade the cluster" : "";
  if (reason) return createError(reason, message + remedy);
  const isTimeout = status.code === Code.DEADLINE_EXCEEDED;
  // grpc-js has no other way to report that the request never left this process.
  const isUnsent = /^(round_robin: )?(No connection established|Name resolution failed)/.test(status.details);
  const details = { action: "RETRY", outcomeUnknown: !isUnsent };
  return explain(createError(isTimeout ? "REQUEST_TIMED_OUT" : "UNAVAILABLE", message, details));
}

/** Whether a node of another cluster has rejected the request without reading it. */
export function isWrongCluster(error: FlotillaError): boolean {
  return "expected_cluster_id" in error.metadata;
}

/** Reads `google.rpc.Status`, `ErrorInfo` and `RetryInfo` by field number, which saves a dependency on their code. */
function fromDetails(status: StatusObject): FlotillaError | undefined {
  const [encoded] = status.metadata.get("grpc-status-details-bin") as Buffer[];
  const details = fields(encoded, 3).map((any) => fromBinary(AnySchema, any));
  const detail = (type: string) => details.find((any) => any.typeUrl.endsWith(`/google.rpc.${type}`))?.value;
  const info = detail("ErrorInfo");
  if (textField(info, 2) !== "flotilla.v1") return undefined;
  const metadata = Object.fromEntries(fields(info, 3).map((entry) => [textField(entry, 1), textField(entry, 2)]));
  const { action, outcome_unknown: outcomeUnknown, ...rest } = metadata;
  const [delay] = fields(detail("RetryInfo"), 1);
  return createError(textField(info, 1), textField(encoded, 2) || status.details, {
    action,
    outcomeUnknown: outcomeUnknown === "true",
    retryAfterMs: delay && durationMs(fromBinary(DurationSchema, delay)),
    metadata: rest,
  });
}

function fields(message: Uint8Array | undefined, wanted: number): Uint8Array[] {
  const reader = new BinaryReader(message ?? new Uint8Array());
  const values = [];
  while (reader.pos < reader.len) {
    const [number, type] = reader.tag();
    if (number === wanted && type === WireType.LengthDelimited) values.push(reader.bytes());
    else reader.skip(type);
  }
  return values;
}

function textField(message: Uint8Array | undefined, number: number): string {
  return new TextDecoder().decode(fields(message, number)[0]);
}
