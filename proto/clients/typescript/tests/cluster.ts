// Three real nodes with TLS and tokens, from the programs in $FLOTILLA_BIN/plain.

import { execFile } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

const run = promisify(execFile);
/** The tests of an installed package run outside the repository. */
const ROOT = process.env.FLOTILLA_TEST_ROOT ?? join(__dirname, "../../../../..");

export class Cluster {
  readonly directory = mkdtempSync(join(tmpdir(), "flotilla-"));
  readonly cafile = join(this.directory, "ca.crt");
  readonly #programs = resolve(process.env.FLOTILLA_BIN ?? "", "plain");
  readonly #inherited = { PATH: process.env.PATH, HOME: this.directory };
  /** The environment of an administrator. */
  env: NodeJS.ProcessEnv = this.#inherited;
  endpoints = "";
  token = "";
  #port = 0;

  async start(): Promise<void> {
    for (const name of ["TOKEN", "CAFILE", "CERT", "CERT_KEY", "PROFILE", "FORWARD"]) {
      process.env[`FLOTILLA_${name}`] = "";
    }
    this.#port = Number(process.env.FLOTILLA_PORT ?? (await freePort()));
    this.endpoints = [0, 1, 2].map((index) => `127.0.0.1:${this.#port + index}`).join();
    for (const certificate of ["ca", "node node 127.0.0.1", "client billing"]) {
      await this.cli(`cert ${certificate} --dir .`);
    }
    this.token = (await this.cli("token generate")).trim();
    writeFileSync(join(this.directory, "admin.token"), this.token, { mode: 0o600 });
    this.env = {
      ...this.env,
      FLOTILLA_ENDPOINTS: this.endpoints,
      FLOTILLA_CAFILE: this.cafile,
      FLOTILLA_TOKEN: this.token,
    };
    await this.#control("up");
  }

  async stop(): Promise<void> {
    await Promise.allSettled(["1", "2", "3"].map((node) => this.#control("kill", node)));
    rmSync(this.directory, { recursive: true, maxRetries: 5 });
  }

  async cli(command: string): Promise<string> {
    return (await run(join(this.#programs, "flotilla"), command.split(" "), { cwd: this.directory, env: this.env }))
      .stdout;
  }

  async #control(...command: string[]): Promise<void> {
    const env = {
      ...this.#inherited,
      FLOTILLA_BIN: this.#programs,
      FLOTILLA_STATE: join(this.directory, "state"),
      FLOTILLA_PORT: String(this.#port),
      FLOTILLA_SETTINGS: `
        [tls]
        certificate = '${this.directory}/node.crt'
        key = '${this.directory}/node.key'
        ca = '${this.cafile}'
        [auth]
        mode = 'required'
        admin_token_file = '${this.directory}/admin.token'`,
    };
    await run(join(ROOT, "scripts/cluster"), command, { env });
  }
}

/** Returns the first of the script's ports, below the range for outgoing connections. */
async function freePort(): Promise<number> {
  for (let attempt = 0; attempt < 50; attempt++) {
    const base = randomInt(23101, 23590);
    const ports = [0, 100, 200, 400].flatMap((listener) => [0, 1, 2].map((index) => base + listener + index));
    const servers = ports.map((port) => createServer().listen(port, "127.0.0.1"));
    const results = await Promise.allSettled(servers.map((server) => once(server, "listening")));
    for (const server of servers) server.close();
    if (results.every(({ status }) => status === "fulfilled")) return base;
  }
  throw new Error("no free ports: set FLOTILLA_PORT");
}
