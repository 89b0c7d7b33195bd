// The TypeScript worker of breaker.py.

import { appendFileSync, existsSync } from "node:fs";
import { connect } from "flotilla-client";

const { QUEUE = "", FIXED = "", JOURNAL = "" } = process.env;
const client = await connect();
await client.queue(QUEUE).work(
  (job) => {
    const isFixed = existsSync(FIXED);
    appendFileSync(JOURNAL, `${isFixed ? "finished" : "failed"} ${String(job.value)}\n`);
    if (!isFixed) throw new Error("the dependency is down");
  },
  { concurrency: 8 },
);
await client.close();
