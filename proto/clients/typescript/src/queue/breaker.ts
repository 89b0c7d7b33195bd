// The circuit breaker, which pauses handlers after consecutive failures so that an outage does not use up attempts.
//
// The probe is a fresh job, one without a failed attempt, if there is one: the failure of a job that has failed before
// does not distinguish an outage from a bad job. Such a failure therefore only delays the next probe of that kind.
//
// The leaders apply the same options to each tenant, so a tenant counts only once towards pausing the whole worker.

import { durationFromMs } from "@bufbuild/protobuf/wkt";
import * as check from "../check.js";
import { ReceiveRequest_Probe as Probe } from "../generated/flotilla/v1/queue_pb.js";
import type { BreakerOptions } from "../options.js";

const TENANTS_MAX = 256;

const RULES: check.Rules<BreakerOptions> = {
  failures: check.integer(1, 1_000_000),
  pauseMs: check.milliseconds(1, check.HOUR_MS),
  pauseMaxMs: check.milliseconds(1, check.HOUR_MS),
};

export const checkBreaker: check.Rule = (name, value) => {
  if (typeof value === "boolean") return;
  check.rule("false, or an object such as { failures, pauseMs }", check.isPlainObject)(name, value);
  check.options(value as BreakerOptions, RULES);
};

export class Breaker {
  state: "closed" | "open" | "half-open" = "closed";
  /** Which jobs the leaders are to deliver. */
  probe = Probe.UNSPECIFIED;
  /** Since the last success. */
  failures = 0;
  readonly #failedTenants = new Set<bigint>();
  /** The consecutive failures of each tenant. The one that failed longest ago is first. */
  readonly #tenantFailures = new Map<bigint, number>();
  readonly #threshold: number;
  readonly #pauseMs: number;
  readonly #pauseMaxMs: number;
  /** The consecutive probes that have failed, and the fresh jobs among them. */
  #probes = 0;
  #freshProbes = 0;
  /** The ends of the pauses for fresh jobs and for the others. The second is never earlier. */
  #freshUntil = 0;
  #retriesUntil = 0;

  constructor(options: BreakerOptions | boolean = true) {
    const { failures = 10, pauseMs, pauseMaxMs } = typeof options === "object" ? options : {};
    this.#threshold = options ? failures : Infinity;
    this.#pauseMs = pauseMs ?? 1000;
    this.#pauseMaxMs = pauseMaxMs ?? Math.max(60_000, this.#pauseMs);
  }

  /** The options for the leaders, unless the breaker is disabled. */
  get forTenants() {
    if (this.#threshold === Infinity) return undefined;
    const [pause, pauseMax] = [this.#pauseMs, this.#pauseMaxMs].map((ms) => durationFromMs(Math.ceil(ms)));
    return { failures: this.#threshold, pause, pauseMax };
  }

  /** The number of handlers that may run, or `undefined` if the breaker is closed. */
  get limit(): number | undefined {
    return { closed: undefined, open: 0, "half-open": 1 }[this.state];
  }

  /** When {@link endPause} is due, if a pause is running. */
  get pauseEnd(): number | undefined {
    if (this.state === "open") return this.#freshUntil;
    return this.probe === Probe.FRESH_ONLY ? this.#retriesUntil : undefined;
  }

  endPause(): void {
    if (this.state === "closed") return;
    const isEarly = this.state === "open" && this.#freshUntil < this.#retriesUntil;
    this.probe = isEarly ? Probe.FRESH_ONLY : Probe.FRESH_FIRST;
    this.state = "half-open";
  }

  /** Returns whether to release the tenant's prefetched jobs, which the leaders can no longer withhold. */
  recordTenantResult(tenant: bigint, hasFailed: boolean): boolean {
    const counts = this.#tenantFailures;
    const failures = (counts.get(tenant) ?? 0) + 1;
    counts.delete(tenant);
    if (!hasFailed) return false;
    const [oldest = tenant] = counts.set(tenant, failures).keys();
    if (counts.size > TENANTS_MAX) counts.delete(oldest);
    return failures >= this.#threshold;
  }

  recordSuccess(): void {
    // That handler started before the breaker opened.
    if (this.state === "open") return;
    this.state = "closed";
    this.probe = Probe.UNSPECIFIED;
    if (this.failures > 0) this.#failedTenants.clear();
    this.failures = this.#probes = this.#freshProbes = 0;
  }

  recordFailure(time: number, isFresh: boolean, tenant?: bigint): void {
    if (tenant !== undefined && this.state === "closed") {
      if (this.#failedTenants.has(tenant)) return;
      this.#failedTenants.add(tenant);
    }
    this.failures++;
    if (this.state === "open" || this.failures < this.#threshold) return;
    if (this.state === "half-open") {
      this.#probes++;
      if (isFresh) this.#freshProbes++;
    }
    const end = (probes: number) => time + Math.min(this.#pauseMs * 2 ** Math.min(probes, 16), this.#pauseMaxMs);
    this.#freshUntil = end(this.#freshProbes);
    this.#retriesUntil = end(this.#probes);
    this.state = "open";
  }
}
