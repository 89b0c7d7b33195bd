// Runs `flotilla-server --dev` for a test.

import { type ChildProcess, execFile, type ExecFileException, spawn } from "node:child_process";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { get } from "node:http";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import * as check from "../check.js";
import { type Client, open } from "../client.js";
import { closed, createError, describe, invalid } from "../errors.js";
import type { CallOptions, ClientOptions } from "../options.js";
import { Condition, deferred, now } from "../waiting.js";

export interface ServerOptions extends CallOptions {
  /** The path of `flotilla-server`. Default: `FLOTILLA_SERVER`, or else a search of the `PATH`. */
  program?: string | undefined;
  /**
   * The path of a file for `flotilla apply`, whose ACLs and quotas are skipped. It requires the program `flotilla`, next to
   * the server or on the `PATH`.
   */
  definitions?: string | undefined;
  /** Settings of the node, such as `{ "broker.groups.heartbeat_interval": "100ms" }`. */
  settings?: Readonly<Record<string, string | number | boolean>> | undefined;
  /** The timeout of the start, including the definitions. Default 60 s. */
  timeoutMs?: number | undefined;
}

const POLL_INTERVAL_MS = 20;
const PROBE_TIMEOUT_MS = 1000;
const LOG_LINES = 10;
/** A line of the node's banner. That of `data` is the last. */
const ADDRESS = /^ +(clients|kafka|http|web|data) +(.+)\n/gm;
const SETTINGS = {
  "listen.client": "127.0.0.1:0",
  "listen.peer": "127.0.0.1:0",
  "listen.http": "127.0.0.1:0",
  "listen.kafka": "127.0.0.1:0",
  "listen.web": "127.0.0.1:0",
  // A test writes little, and must also pass on a disk that is nearly full.
  "store.ballast_max_bytes": 0,
  "broker.disk.soft_free_percent": 0,
  "broker.disk.soft_free_bytes": 0,
  "broker.disk.hard_free_percent": 0,
  "broker.disk.hard_free_bytes": 0,
};

/** The servers to kill if the process exits first. */
const running = new Set<TestServer>();

function discardAll(): void {
  for (const server of running) server.discard();
}

/** Starts a single node on free loopback ports, with its data in a temporary directory. Resolves when it is ready. */
export async function startServer(options: ServerOptions = {}): Promise<TestServer> {
  check.options(options, "program definitions settings timeoutMs signal");
  const { program, definitions, settings = {} } = options;
  for (const [name, path] of Object.entries({ program, definitions })) {
    check.that(name, path, path === undefined || (typeof path === "string" && path !== ""), "a path");
  }
  const isScalar = (value: unknown) => ["string", "number", "boolean"].includes(typeof value);
  const isValid = check.isPlainObject(settings) && Object.values(settings).every(isScalar);
  check.that("settings", settings, isValid, "an object whose values are strings, numbers or booleans");
  check.range("timeoutMs", options.timeoutMs, 1, check.DAY_MS);
  options.signal?.throwIfAborted();
  const server = new TestServer();
  try {
    await server.start(options);
  } catch (error) {
    await server.stop();
    throw error;
  }
  return server;
}

/** A node from {@link startServer}. It does not keep the process running, and is killed when the process exits. */
export class TestServer {
  /** The temporary directory. It contains the data and `server.log`. */
  readonly directory = mkdtempSync(join(tmpdir(), "flotilla-test-"));
  readonly #clients: Client[] = [];
  readonly #exit = deferred();
  #child: ChildProcess | undefined;
  /** How the process has ended. */
  #status: string | Error | undefined;
  #addresses = new Map<string | undefined, string | undefined>();
  #stopped: Promise<void> | undefined;

  /** `127.0.0.1:PORT`, for `connect` or `FLOTILLA_ENDPOINTS`. */
  get endpoint(): string {
    return this.#address("clients");
  }

  /** The bootstrap server for Kafka clients, as `127.0.0.1:PORT`. */
  get kafkaEndpoint(): string {
    return this.#address("kafka");
  }

  /** The URL of the HTTP API, the SQS API and the schema registry. */
  get webUrl(): string {
    return this.#address("web");
  }

  /** Connects a client that ignores the `FLOTILLA_` variables. {@link stop} closes it. */
  async connect(options: ClientOptions = {}): Promise<Client> {
    if (this.#stopped) throw closed("test server");
    const client = await open(this.endpoint, options, {});
    this.#clients.push(client);
    return client;
  }

  /** Closes the clients without waiting for their work, stops the node and deletes its directory. */
  stop(): Promise<void> {
    return (this.#stopped ??= this.#stop());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** @internal */
  async start({ program: given, definitions, settings, timeoutMs = 60_000, signal }: ServerOptions): Promise<void> {
    const program = given ?? (process.env.FLOTILLA_SERVER || "flotilla-server");
    const deadline = now() + timeoutMs;
    this.#spawn(program, { ...SETTINGS, ...settings });
    for (;;) {
      const log = readFileSync(join(this.directory, "server.log"), "utf8");
      this.#addresses = new Map([...log.matchAll(ADDRESS)].map(([, name, address]) => [name, address]));
      const http = this.#addresses.get("http");
      if (this.#addresses.has("data") && http?.startsWith("http:") && (await isReady(http))) break;
      signal?.throwIfAborted();
      if (this.#status instanceof Error) {
        throw invalid(
          `cannot run ${program} (${describe(this.#status)}): install flotilla-server in the PATH, or set FLOTILLA_SERVER or the option program to its path`,
        );
      }
      if (this.#status) throw this.#failure(`${program} ${this.#status} before it was ready`);
      if (now() >= deadline) throw this.#failure(`${program} was not ready within the timeoutMs of ${timeoutMs}`);
      await new Condition().wait(POLL_INTERVAL_MS, signal);
    }
    if (definitions) await this.#apply(resolve(definitions), program, deadline, signal);
  }

  /** @internal Kills the node, which is safe because its data is deleted. */
  discard(): void {
    this.#child?.kill("SIGKILL");
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
    running.delete(this);
    if (running.size === 0) process.off("exit", discardAll);
  }

  #address(listener: string): string {
    const address = this.#addresses.get(listener);
    if (!address) throw invalid(`the server's settings disable listen.${listener}`);
    return address;
  }

  /** The variables and CLI profiles of the developer's own node or clients must not configure the programs. */
  #environment(): NodeJS.ProcessEnv {
    const kept = Object.entries(process.env).filter(([name]) => !name.startsWith("FLOTILLA_"));
    return { ...Object.fromEntries(kept), XDG_CONFIG_HOME: this.directory };
  }

  async #apply(file: string, program: string, deadline: number, signal: AbortSignal | undefined): Promise<void> {
    const parameters = ["apply", file, "--endpoints", this.endpoint, "--yes"];
    const timeout = Math.max(1, Math.ceil(deadline - now()));
    const options = { env: this.#environment(), maxBuffer: Infinity, timeout, signal };
    const siblings = basename(program) === program ? [] : [resolve(program, "../flotilla")];
    for (const cli of [...siblings, "flotilla"]) {
      const [error, output] = await new Promise<[ExecFileException | null, string]>((done) => {
        execFile(cli, parameters, options, (error, _, stderr) => done([error, stderr])).stdin?.end();
      });
      signal?.throwIfAborted();
      if (!error) return;
      if (error.killed) throw createError("UNAVAILABLE", `${cli} apply ${file} did not end within timeoutMs`);
      if (error.code !== "ENOENT") throw invalid(`${cli} apply ${file} failed:\n${output.trim() || error.message}`);
    }
    throw createError(
      "NOT_FOUND",
      "definitions requires the program flotilla, which is neither next to the server nor on the PATH: install it",
    );
  }

  #spawn(program: string, settings: Record<string, string | number | boolean>): void {
    const overrides = Object.entries(settings).flatMap(([key, value]) => ["--set", `${key}=${String(value)}`]);
    // Unlike a pipe, a file cannot block the node while the test blocks the event loop.
    const log = openSync(join(this.directory, "server.log"), "a");
    try {
      const parameters = ["--dev", "--data-dir", join(this.directory, "data"), ...overrides];
      this.#child = spawn(program, parameters, { env: this.#environment(), stdio: ["ignore", log, log] });
    } finally {
      closeSync(log);
    }
    const onEnd = (status: string | Error) => {
      this.#status ??= status;
      this.#exit.resolve();
    };
    this.#child.on("error", onEnd);
    this.#child.on("exit", (code, signal) =>
      onEnd(signal ? `was ended by ${signal}` : `exited with code ${code ?? 0}`),
    );
    this.#child.unref();
    if (running.add(this).size === 1) process.on("exit", discardAll);
  }

  #failure(event: string): Error {
    const lines = readFileSync(join(this.directory, "server.log"), "utf8").trim().split("\n").slice(-LOG_LINES);
    return createError("UNAVAILABLE", `${event}; its last output:\n${lines.join("\n") || "(none)"}`);
  }

  async #stop(): Promise<void> {
    await Promise.allSettled(this.#clients.map((client) => client.close({ signal: AbortSignal.abort() })));
    if (this.#child) {
      this.#child.ref();
      this.#child.kill("SIGKILL");
      await this.#exit.promise;
    }
    this.discard();
  }
}

function isReady(url: string): Promise<boolean> {
  return new Promise((done) => {
    const options = { agent: false, signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) };
    const request = get(`${url}/readyz`, options, (response) => done(response.resume().statusCode === 200));
    request.on("error", () => done(false));
  });
}
