// Runs the tests with the lowest versions that package.json allows, in a temporary copy of the package. The tests on real
// nodes need $FLOTILLA_BIN.

import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

const manifest = JSON.parse(readFileSync("package.json", "utf8"));
const lowest = Object.entries({ ...manifest.dependencies, ...manifest.peerDependencies }).map(([name, range]) => {
  const version = /^\^(\d+\.\d+\.\d+)$/.exec(range)?.[1];
  if (!version) throw new Error(`the range ${range} of ${name} is not of the form ^1.2.3`);
  return [name, version];
});

const parent = mkdtempSync(join(tmpdir(), "flotilla-lowest-"));
const directory = join(parent, "typescript");
const env = { ...process.env, FLOTILLA_TEST_ROOT: resolve("../../..") };
const npm = (...parameters) => execFileSync("npm", parameters, { cwd: directory, env, stdio: "inherit" });
try {
  for (const path of ["src", "tests", "scripts", "tsconfig.json", "package-lock.json", "../partitioner.json"]) {
    cpSync(path, join(directory, path), { recursive: true });
  }
  for (const [name, version] of lowest) {
    manifest[name in manifest.dependencies ? "dependencies" : "devDependencies"][name] = version;
  }
  writeFileSync(join(directory, "package.json"), JSON.stringify(manifest));
  npm("install", "--ignore-scripts", "--no-audit", "--no-fund");
  npm("ls", "--depth=0", ...lowest.map(([name]) => name));
  npm("run", "--silent", "build");
  npm("test", "--silent");
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
} finally {
  rmSync(parent, { recursive: true, force: true });
}
