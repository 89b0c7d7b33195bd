// Decides how many jobs a worker requests from each partition. Credit is per stream, but capacity is per worker.
// The Rust and Python clients have the same rule.

/** Records are requested this long before a handler is expected to be free. */
export const LOOKAHEAD_MS = 200;
/** A leader that does not respond to a grant for this long no longer keeps credit from the other streams. */
export const RESPONSE_WAIT_MS = 200;

/** The credit of one stream, from its `Open` until it ends. */
export class Credit {
  /** The total number of records that the stream may deliver. */
  limit = 0;
  /** Orders the streams of a worker by their last grant. */
  grantNumber = 0;
  #received = 0;
  #highestLimit = 0;
  #isDry = false;
  /** The time of the oldest grant without a response. */
  #askedAt = Infinity;

  /** `isWithdrawable` is whether the leader accepts `CreditLimit`. An older one only adds to the credit. */
  constructor(readonly isWithdrawable: boolean) {}

  /** The number of records that the leader may still deliver. */
  get records(): number {
    return Math.max(0, this.limit - this.#received);
  }

  /** Whether records may be in transit, even if the credit for them has been withdrawn. */
  get mayDeliver(): boolean {
    return this.#highestLimit > this.#received;
  }

  /** Whether the leader seems to have no job. An older one does not report this. */
  isDry(time: number): boolean {
    return !this.isWithdrawable || this.#isDry || time >= this.#askedAt + RESPONSE_WAIT_MS;
  }

  raiseTo(records: number, time: number): void {
    this.limit = this.#received + records;
    this.#highestLimit = Math.max(this.#highestLimit, this.limit);
    this.#askedAt = Math.min(this.#askedAt, time);
  }

  withdraw(time: number): void {
    if (!this.isWithdrawable || this.records === 0) return;
    this.limit = this.#received;
    this.#endWait(this.isDry(time));
  }

  onDelivered(records: number): void {
    this.#received += records;
    this.#endWait(this.records > 0);
  }

  onEmpty(): void {
    this.#endWait(true);
  }

  #endWait(isDry: boolean): void {
    this.#isDry = isDry;
    this.#askedAt = Infinity;
  }
}

/** The capacity of a worker, which its streams share. `held` is always the number of its running and waiting jobs. */
export class Capacity {
  /** The number of jobs that the circuit breaker allows, unless it is closed. */
  breakerLimit: number | undefined;
  /** The moving average of the handler's duration, or 0 if it is unknown. */
  #averageMs = 0;
  /** When a slot was last filled or freed. If all are busy, a job has started at that time. */
  #startedAt = -Infinity;
  #grants = 0;

  constructor(
    private readonly concurrency: number,
    private readonly prefetch: number,
  ) {}

  get slots(): number {
    return this.breakerLimit ?? this.concurrency;
  }

  /** `held` does not include the new jobs. */
  onDelivered(held: number, time: number): void {
    if (held < this.slots) this.#startedAt = time;
  }

  onFinished(durationMs: number, time: number): void {
    this.#startedAt = time;
    this.#averageMs = (7 * (this.#averageMs || durationMs) + durationMs) / 8;
  }

  forgetAverage(): void {
    this.#averageMs = 0;
  }

  /** Whether another job could not start within the lookahead. */
  isFull(held: number, time: number): boolean {
    return held >= this.slots && this.#turns(held, time) === 0;
  }

  /** The credit in partitions that have jobs stays near the free capacity. Each dry one may be the next to get a job. */
  grant(credits: readonly Credit[], held: number, time: number): void {
    const free = this.slots + Math.min(this.prefetch, this.#turns(held, time)) - held;
    if (free <= 0) return;
    const share = Math.ceil(free / credits.length);
    let budget = free;
    for (const credit of credits) if (!credit.isDry(time)) budget -= credit.records;
    const isDue = (credit: Credit) => 2 * credit.records <= share && (budget > 0 || credit.isDry(time));
    for (const credit of credits.filter(isDue).sort((a, b) => a.grantNumber - b.grantNumber)) {
      if (!isDue(credit)) continue;
      if (!credit.isDry(time)) budget -= share - credit.records;
      credit.raiseTo(share, time);
      credit.grantNumber = ++this.#grants;
    }
  }

  /** The number of jobs that are expected to start within the lookahead. */
  #turns(held: number, time: number): number {
    if (this.#averageMs === 0 || this.breakerLimit !== undefined) return 0;
    if (held >= this.slots && time >= this.#startedAt + LOOKAHEAD_MS) return 0;
    return Math.floor((LOOKAHEAD_MS * this.concurrency) / this.#averageMs);
  }
}
