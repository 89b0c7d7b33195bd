// Cancels jobs that no worker holds.

import * as check from "../check.js";
import { invalid } from "../errors.js";
import { Queue } from "../generated/flotilla/v1/queue_pb.js";
import type { Transport } from "../net/transport.js";
import type { CancelOptions } from "../options.js";
import { isTransient } from "../topics.js";

/** The unsettled jobs that a cancellation has matched. All counts are 0 if there were none. */
export interface Cancellation {
  /** These jobs are not delivered afterwards, unless a seek reopens them. */
  cancelled: number;
  /** Not cancelled, because a worker holds them. */
  leased: number;
  /** Not cancelled, because an open transaction settles them. */
  pendingCommit: number;
  /** Not cancelled, because they are replayed dead letters. */
  replayed: number;
  /** Not cancelled, because they are becoming dead letters. */
  archiving: number;
}

const RULES: check.Rules<CancelOptions> = {
  group: check.group,
  key: check.bytes,
  filter: check.text,
  positions: check.rule("an array of { partition, offset }", Array.isArray),
  dryRun: check.boolean,
  signal: check.signal,
};

/** @internal */
export async function cancel(transport: Transport, topic: string, options: CancelOptions): Promise<Cancellation> {
  check.name("topic", topic);
  check.options(options, RULES, ["group"]);
  const { group, key, filter, positions, dryRun = false, signal } = options;
  if ([key, filter, positions].filter((given) => given !== undefined).length !== 1) {
    throw invalid("invalid selection: pass exactly one of key, filter and positions");
  }
  const request = {
    groupId: group,
    topic,
    key: key === undefined ? undefined : Buffer.from(key),
    filter: filter === undefined ? undefined : { expression: filter },
    positions: (positions ?? []).map(({ partition, offset }) => {
      check.partition("partition", partition);
      check.offset("offset", offset);
      return { partition, offset };
    }),
    validateOnly: dryRun,
    pageToken: "",
  };
  const total = { cancelled: 0, leased: 0, pendingCommit: 0, replayed: 0, archiving: 0 };
  if (positions?.length === 0) return total;
  do {
    const page = await transport.callAny(`cancel jobs of group ${group}`, Queue.method.cancel, request, {
      signal,
      shouldRetry: isTransient,
    });
    for (const name of Object.keys(total) as (keyof Cancellation)[]) total[name] += Number(page[name]);
    request.pageToken = page.nextPageToken;
  } while (request.pageToken);
  return total;
}
