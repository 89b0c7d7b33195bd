// Owns a transactional ID: its epoch, and the end of its last transaction until the coordinator has confirmed it.

import { randomUUID } from "node:crypto";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { amend, createError, FlotillaError, TransactionAbortedError } from "../errors.js";
import { Transactions } from "../generated/flotilla/v1/transactions_pb.js";
import type { Transport } from "../net/transport.js";
import type { Identity, Scope } from "./scope.js";

const ATTEMPT_TIMEOUT_MS = 5000;
/** These refusals of a commit prove that no earlier attempt has committed. */
const RULES_OUT_COMMIT = [
  "TRANSACTION_TIMED_OUT",
  "TRANSACTION_ABORTABLE",
  "INVALID_TXN_STATE",
  "INVALID_PRODUCER_EPOCH",
];

interface Ending {
  readonly scope: Scope;
  commit: boolean;
  /** Whether a request to commit may have taken effect. */
  isUncertain: boolean;
}

export class Coordinator {
  identity: Identity;
  /** How the last transaction ended, unless {@link resolve} has work to do. */
  outcome: "committed" | "aborted" = "aborted";
  /** The error that has made the producer unusable. */
  fatal: FlotillaError | undefined;
  #ending: Ending | undefined;
  #resolving: Promise<void> | undefined;

  constructor(
    readonly transport: Transport,
    transactionalId: string,
    private readonly transactionTimeoutMs: number,
    private readonly signal: AbortSignal,
  ) {
    this.identity = { transactionalId, producerId: 0n, producerEpoch: 0n };
  }

  /** Takes over the ID, or with `isRecovery`, renews it unless another producer has it. Both abort an open transaction. */
  async initialize(isRecovery: boolean): Promise<void> {
    const { transport, signal } = this;
    const { transactionalId } = this.identity;
    const request = {
      ...(isRecovery ? this.identity : { transactionalId }),
      transactionTimeout: durationFromMs(Math.ceil(this.transactionTimeoutMs)),
      // A retry must not fence its own first attempt.
      requestId: randomUUID(),
    };
    const { producerId, producerEpoch } = await transport.callAny(
      `initialize transactional ID ${transactionalId}`,
      Transactions.method.initProducer,
      request,
      { signal, attemptTimeoutMs: ATTEMPT_TIMEOUT_MS, shouldRetry: mayRepeat },
    );
    this.identity = { transactionalId, producerId, producerEpoch };
  }

  /** Decides how a transaction ends, and then acts as {@link resolve}. */
  end(scope: Scope, commit: boolean): Promise<void> {
    this.#ending = { scope, commit, isUncertain: false };
    if (!commit) scope.finish(aborted(scope.failure));
    return this.resolve();
  }

  /** Completes the last transaction. A refused commit becomes an abort. After a transient error, call this again. */
  resolve(): Promise<void> {
    return (this.#resolving ??= this.#resolve().finally(() => (this.#resolving = undefined)));
  }

  async #resolve(): Promise<void> {
    if (this.fatal) throw this.fatal;
    const ending = this.#ending;
    if (!ending) return;
    if (ending.scope.isTouched && ending.commit) await this.#commit(ending);
    if (ending.scope.isTouched && !ending.commit) await this.#abort(ending);
    this.#ending = undefined;
    this.outcome = ending.commit ? "committed" : "aborted";
    ending.scope.finish(null);
  }

  async #commit(ending: Ending): Promise<void> {
    try {
      await this.#send(ending);
    } catch (cause) {
      const error = amend(cause);
      if (mayRepeat(error) || error.reason === "CLOSED") {
        ending.isUncertain = true;
        const message = `${error.message}; call outcome() to learn whether the transaction has committed`;
        throw amend(error, { message, outcomeUnknown: true });
      }
      // An earlier attempt may have committed before the ID was taken over, expired or denied.
      if (isFatal(error) || (ending.isUncertain && !RULES_OUT_COMMIT.includes(error.reason))) {
        throw this.#die(ending.scope, amend(error, { outcomeUnknown: ending.isUncertain }));
      }
      ending.commit = false;
      ending.scope.fail(error);
      ending.scope.finish(aborted(error));
    }
  }

  async #abort(ending: Ending): Promise<void> {
    try {
      await this.#send(ending).catch((cause: unknown) => {
        const error = amend(cause);
        if (mayRepeat(error) || isFatal(error)) throw error;
        // The transaction has timed out, or none of its requests has arrived.
        return this.initialize(true);
      });
    } catch (cause) {
      const error = amend(cause);
      throw mayRepeat(error) ? error : this.#die(ending.scope, error);
    }
  }

  async #send(ending: Ending): Promise<void> {
    const { scope, commit } = ending;
    const { transactionalId } = scope.identity;
    const shouldRetry = (error: FlotillaError) => {
      ending.isUncertain ||= error.outcomeUnknown;
      return mayRepeat(error);
    };
    const { producerId, producerEpoch } = await this.transport.callAny(
      `${commit ? "commit" : "abort"} the transaction of ${transactionalId}`,
      Transactions.method.endTransaction,
      { transaction: scope.identity, commit },
      { signal: this.signal, attemptTimeoutMs: ATTEMPT_TIMEOUT_MS, shouldRetry },
    );
    this.identity = { transactionalId, producerId, producerEpoch };
  }

  #die(scope: Scope, error: FlotillaError): FlotillaError {
    scope.finish(error);
    return (this.fatal = error);
  }
}

/** Whether no call of this producer can succeed any more. */
export function isFatal({ reason, retriable }: FlotillaError): boolean {
  // A new cluster reports a retriable UNSUPPORTED_VERSION until it has set its feature level.
  return ["PRODUCER_FENCED", "UNAUTHENTICATED", "CLOSED", "UNSUPPORTED_VERSION"].includes(reason) && !retriable;
}

/** The coordinator recognizes a repeated request, and returns the first result. */
export function mayRepeat(error: FlotillaError): boolean {
  return error.retriable || error.outcomeUnknown;
}

/** The error of a transaction that has not committed, and whose work can be repeated in a new one. */
export function aborted(cause = createError("TRANSACTION_ABORTABLE", "abort() was called")): FlotillaError {
  if (isFatal(cause)) return cause;
  const { reason, metadata } = cause;
  const details = { reason, metadata, action: "ABORT_TRANSACTION" };
  return Object.assign(new TransactionAbortedError(`the transaction is aborted: ${cause.message}`, details), { cause });
}
