// Builds the addon with Cargo and copies it to addons/. FLOTILLA_ADDON names a library to copy instead.

import { spawnSync } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, readFileSync, renameSync } from "node:fs";
import { join, resolve } from "node:path";

const PACKAGE = join(import.meta.dirname, "..");
const ADDONS = join(PACKAGE, "addons");
// src/native.ts loads this name.
const isMusl = process.platform === "linux" && readFileSync("/proc/self/maps", "latin1").includes("/ld-musl-");
const NAME = `flotilla.${process.platform}-${process.arch}${isMusl ? "-musl" : ""}.node`;

function fail(message) {
  console.error(`Cannot build ${NAME}: ${message}`);
  process.exit(1);
}

function build() {
  const workspace = join(PACKAGE, "../../../Cargo.toml");
  if (!existsSync(workspace))
    fail("it needs a clone of the whole repository. Or set FLOTILLA_ADDON to a built library.");
  const parameters = [
    "build",
    "--release",
    "--locked",
    "-p",
    "flotilla-node",
    "--message-format=json-render-diagnostics",
  ];
  // musl's targets link statically by default, which rules out a shared library.
  const flags = isMusl ? { RUSTFLAGS: `${process.env.RUSTFLAGS ?? ""} -C target-feature=-crt-static` } : {};
  const { error, status, stdout } = spawnSync("cargo", parameters, {
    cwd: PACKAGE,
    env: { ...process.env, ...flags },
    stdio: ["ignore", "pipe", "inherit"],
    encoding: "utf8",
    maxBuffer: Infinity,
  });
  const [, version] = /^rust-version = "(.+)"/m.exec(readFileSync(workspace, "utf8"));
  const needs = `Rust ${version} or later (https://rustup.rs) and a C compiler`;
  if (error?.code === "ENOENT") fail(`cargo is not in the PATH. Install ${needs}, or use the package of a release.`);
  if (status !== 0) fail(`${error?.message ?? "cargo has failed"}. The build needs ${needs}.`);
  const messages = stdout.split("\n").flatMap((line) => (line.startsWith("{") ? JSON.parse(line) : []));
  const { filenames } = messages.findLast(({ target }) => target?.name === "flotilla_node");
  return filenames.find((file) => /\.(so|dylib|dll)$/.test(file));
}

// npm runs scripts in the package's directory, and a relative path is meant from the caller's.
const given = process.env.FLOTILLA_ADDON && resolve(process.env.INIT_CWD ?? "", process.env.FLOTILLA_ADDON);
if (given && !existsSync(given)) fail(`FLOTILLA_ADDON is ${given}, which does not exist. Correct it, or unset it.`);
mkdirSync(ADDONS, { recursive: true });
// Overwriting the file in place would crash the processes that have loaded it.
const temporary = join(ADDONS, `${process.pid}.tmp`);
copyFileSync(given || build(), temporary);
renameSync(temporary, join(ADDONS, NAME));
