// What the producers, readers, consumers and workers of one client share.

import { argumentsOf } from "./admin.js";
import { addon, call, deliverEvents, listeners, nextId } from "./calls.js";
import * as check from "./check.js";
import type { Delivery } from "./delivery.js";
import { closed, type FlotillaError } from "./errors.js";
import type { Handle } from "./native.js";
import type { CallOptions, ClientOptions } from "./options.js";
import type { Outbox } from "./outbox.js";
import { recordSendSpan } from "./tracing.js";
import { Closer } from "./waiting.js";

/** The timeout of final callbacks and aborts. */
export const CLOSE_TIMEOUT_MS = 10_000;

type Resource = Pick<Outbox, "close">;

export type Notice = [worker: number, kind: "settled" | "timed_out" | "ended", Buffer | null, FlotillaError | null];

const open = new Set<Session>();

/** `process.exit` and an empty event loop both end the process without a call that could report a lost record. */
function failOnLostRecords(code: number): void {
  deliverEvents();
  if (code === 0 && [...open].some((session) => session.warnOfLoss())) process.exitCode = 1;
}

export class Session {
  readonly handle: Handle;
  readonly warn: (message: string) => void;
  readonly closer: Closer;
  /** Open readers, consumers and workers. They close first, because their callbacks may still send. */
  readonly receivers = new Set<Resource>();
  /** The transactional producers. */
  readonly transactional = new Set<Resource>();
  /** The outboxes of the other producers, while they have unacknowledged records or unreported failures. */
  readonly outboxes = new Set<Outbox>();
  /** Those with records that have not joined a batch. The Rust client's commits do not wait for such records. */
  readonly waiting = new Set<Outbox>();
  /** The records that have failed before they joined a batch, until the application sees that. */
  readonly refused = new Set<Delivery>();
  readonly workers = new Map<number, (notice: Notice) => void>();
  readonly #id = nextId();

  constructor(settings: object, logger: NonNullable<ClientOptions["logger"]>) {
    this.handle = addon.client(this.#id, settings);
    this.warn = (message) => {
      try {
        logger.warn(`flotilla: ${message}`);
      } catch {
        // A failing logger must not interrupt a background task.
        process.emitWarning(message);
      }
    };
    this.closer = new Closer(this.warn);
    const notice = (content: Notice) => this.workers.get(content[0])?.(content);
    listeners.set(this.#id, { log: this.warn, span: recordSendSpan, notice });
    if (open.add(this).size === 1) process.on("exit", failOnLostRecords);
  }

  checkOpen(): void {
    if (!open.has(this)) throw closed("client");
  }

  /** Validates the options of an administrative call, and calls it with them and with `args`. */
  async request<R, T extends object, S extends string>(method: string, given: T, names: check.Names<T, S>, args = {}) {
    check.options(given, names);
    return call<R>(this.handle, method, { ...argumentsOf(given), ...args });
  }

  /** Waits until the records that were sent so far have joined a batch or have failed. */
  async batched(signal?: AbortSignal): Promise<void> {
    await Promise.all([...this.waiting].map((outbox) => outbox.batched(signal)));
  }

  /** Marks the selected {@link refused} records as seen, and returns the first error. */
  reportRefused(isSelected: (delivery: Delivery) => boolean): FlotillaError | undefined {
    return [...this.refused].filter(isSelected).map((delivery) => delivery.reveal())[0];
  }

  async close(options: CallOptions): Promise<void> {
    const flush = async () => {
      if (!options.signal?.aborted) await Promise.all([...this.outboxes].map((outbox) => outbox.flush(options)));
    };
    await this.closer.close(() => this.#closeAll(options), flush);
  }

  /** Closes everything, and then throws the first error. */
  async #closeAll(options: CallOptions): Promise<void> {
    const results = [];
    const stages: Set<Resource>[] = [this.receivers, this.transactional, this.outboxes];
    for (let resources; (resources = stages.find(({ size }) => size > 0));) {
      const closing = [...resources];
      resources.clear();
      results.push(...(await Promise.allSettled(closing.map((resource) => resource.close(options)))));
    }
    this.disconnect();
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  disconnect(): void {
    this.handle.disconnect();
    deliverEvents();
    listeners.delete(this.#id);
    if (open.delete(this) && open.size === 0) process.off("exit", failOnLostRecords);
  }

  /** Returns whether exiting now loses a record whose promise was ignored. */
  warnOfLoss(): boolean {
    for (const outbox of this.outboxes) outbox.poll();
    const isPending = [...this.outboxes].some((outbox) => outbox.hasIgnored());
    const cause =
      (this.reportRefused(() => true) ?? this.handle.unseenFailure())?.message ??
      (isPending && "the process exited before client.close() had resolved");
    if (cause) this.warn(`exiting with code 1, because a record was not acknowledged: ${cause}`);
    return Boolean(cause);
  }
}
