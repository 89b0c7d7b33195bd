// Connection settings from arguments, environment variables and a CLI profile, in that order.

import { statSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import * as check from "../check.js";
import { describe, invalid } from "../errors.js";
import type { ClientOptions } from "../options.js";
import { parseToken, readText, readTls, readToken, type Tls } from "./credentials.js";

const DEFAULT_PORT = 7401;
/** The settings of a profile that apply only to its own endpoints. */
const CREDENTIALS = ["token_file", "cert", "cert_key", "allow_plaintext"];
const ENDPOINT = /^(?:(https?):\/\/)?((?!\d+$)[\w.-]+|\[[\da-fA-F:.]+\])(?::(\d{1,5}))?\/?$/;

/** Plain data, so that the lease thread can connect with a copy. */
export interface Settings {
  endpoints: string[];
  timeoutMs: number;
  tls?: Tls;
  token?: string;
  tokenFile?: string;
  clusterId?: string;
  forward?: boolean;
  allowPlaintext?: boolean;
}

// Unlike other rules, this one does not print the value, which could be a private key.
const path: check.Rule = (name, value) => {
  if (typeof value !== "string" || value === "") throw invalid(`invalid ${name}: pass the path of a file`);
};

const RULES: check.Rules<ClientOptions> = {
  token: parseToken,
  tokenFile: path,
  cafile: path,
  cert: path,
  certKey: path,
  allowPlaintext: check.boolean,
  forward: check.boolean,
  connectTimeoutMs: check.milliseconds(1, check.DAY_MS),
  timeoutMs: check.milliseconds(1, check.DAY_MS),
  logger: check.rule("an object with a warn method", (value) => typeof (value as Console | null)?.warn === "function"),
  signal: check.signal,
};

export async function loadSettings(
  endpoints: unknown,
  options: ClientOptions,
  environment = process.env,
): Promise<Settings> {
  if (check.isPlainObject(options) && "endpoints" in options) {
    throw invalid('unknown option "endpoints": pass the endpoints as the first argument of connect');
  }
  check.options(options, RULES);
  if (options.token && options.tokenFile) throw invalid("both token and tokenFile are set: pass only one");
  const variable = (name: string) => (environment[name] === "" ? undefined : environment[name]);
  const profile = await readProfile(variable);
  const fromProfile = (key: string) => {
    if (profile[key] !== undefined) path(`${key} in the profile`, profile[key]);
    return profile[key] as string | undefined;
  };
  const inherited = (key: string) => variable(`FLOTILLA_${key.toUpperCase()}`) ?? fromProfile(key);

  const parsed = parseEndpoints(endpoints ?? variable("FLOTILLA_ENDPOINTS") ?? profile.endpoints ?? "127.0.0.1");
  const own = parseEndpoints(profile.endpoints ?? "127.0.0.1").map(({ address }) => address);
  if (!parsed.every(({ address }) => own.includes(address))) for (const key of CREDENTIALS) profile[key] = undefined;
  const flag = (key: string) => parseFlag(key, variable(`FLOTILLA_${key.toUpperCase()}`), profile[key]);
  const hasScheme = (scheme: string) => parsed.some((endpoint) => endpoint.scheme === scheme);
  const files = [
    options.cafile ?? inherited("cafile"),
    options.cert ?? inherited("cert"),
    options.certKey ?? inherited("cert_key"),
  ];
  const tls = files.some(Boolean) || hasScheme("https") ? readTls(...files) : undefined;
  if (tls && hasScheme("http")) {
    throw invalid("an endpoint starts with http:// although TLS is enabled: remove the prefix");
  }

  const token = options.token ?? variable("FLOTILLA_TOKEN");
  const file = options.tokenFile ?? (token ? undefined : fromProfile("token_file"));
  return {
    endpoints: [...new Set(parsed.map(({ address }) => address))],
    timeoutMs: options.timeoutMs ?? 30_000,
    forward: options.forward ?? flag("forward"),
    allowPlaintext: options.allowPlaintext ?? flag("allow_plaintext"),
    tls,
    token: file ? readToken(file) : token && parseToken("FLOTILLA_TOKEN", token),
    // A pipe can be read only once.
    tokenFile: file && statSync(file).isFile() ? resolve(file) : undefined,
  };
}

function parseFlag(key: string, variable: string | undefined, inProfile: unknown = false): boolean {
  if (variable === undefined) {
    check.boolean(`${key} in the profile`, inProfile);
    return inProfile === true;
  }
  check.oneOf("true", "1", "false", "0")(`FLOTILLA_${key.toUpperCase()}`, variable);
  return variable === "true" || variable === "1";
}

function parseEndpoints(given: unknown): { scheme?: string; address: string }[] {
  const list = typeof given === "string" ? given.split(/[\s,]+/).filter(Boolean) : given;
  check.rule("at least one HOST:PORT, in a string or an array", () => Array.isArray(list) && list.length > 0)(
    "endpoints",
    given,
  );
  return (list as unknown[]).map((endpoint) => {
    const [, scheme, host = "", port = DEFAULT_PORT] =
      ENDPOINT.exec(typeof endpoint === "string" ? endpoint : "") ?? [];
    const isValid = () => host !== "" && check.isInteger(Number(port), 1, 65535);
    check.rule("HOST:PORT or https://HOST:PORT, with a port from 1 to 65535", isValid)("endpoint", endpoint);
    return { scheme, address: `${host}:${port}` };
  });
}

/** The CLI's current profile does not apply, because switching it must not redirect applications. */
async function readProfile(variable: (name: string) => string | undefined): Promise<Record<string, unknown>> {
  const name = variable("FLOTILLA_PROFILE");
  if (!name) return {};
  const file = join(variable("XDG_CONFIG_HOME") ?? join(homedir(), ".config"), "flotilla", "config.toml");
  const text = readText("the file for FLOTILLA_PROFILE", file);
  const { parse } = await import("smol-toml");
  let profiles: unknown;
  try {
    profiles = parse(text).profiles;
  } catch (error) {
    throw invalid(`${file} is not valid TOML: ${describe(error)}`);
  }
  const profile = check.isPlainObject(profiles) ? profiles[name] : undefined;
  if (check.isPlainObject(profile)) return profile;
  throw invalid(`invalid FLOTILLA_PROFILE '${name}': name a profile in ${file}; see \`flotilla profile list\``);
}
