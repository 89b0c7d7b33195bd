// Runs after tsc. Writes dist/src/embedded, the modules that replace files which a bundler would leave behind.

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { build } from "esbuild";

const OUTPUT = "dist/src/embedded";
const READS_WASM = "yield readFile(resolve(__dirname, './zstd.wasm'))";

const inlineWasm = {
  name: "inline-wasm",
  setup(bundler) {
    bundler.onLoad({ filter: /index\.node\.js$/ }, ({ path }) => {
      const source = readFileSync(path, "utf8");
      if (!source.includes(READS_WASM)) throw new Error(`${path} loads zstd.wasm in another way: update READS_WASM`);
      const wasm = readFileSync(join(dirname(path), "zstd.wasm"), "base64");
      return { contents: source.replace(READS_WASM, `Buffer.from("${wasm}", "base64")`) };
    });
  },
};

/** The thread neither traces nor starts another thread. */
const omitUnused = {
  name: "omit-unused",
  setup(bundler) {
    bundler.onResolve({ filter: /^@opentelemetry\/api$|\/embedded\// }, ({ path }) => ({ path, namespace: "omitted" }));
    bundler.onLoad({ filter: /./, namespace: "omitted" }, () => ({ contents: "module.exports = undefined" }));
  },
};

const packages = new Set();

async function bundle(entry, options) {
  const { outputFiles, metafile } = await build({
    entryPoints: [entry],
    bundle: true,
    platform: "node",
    target: "node20",
    minify: true,
    keepNames: true,
    metafile: true,
    write: false,
    ...options,
  });
  for (const input of Object.keys(metafile.inputs)) packages.add(/^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(input)?.[0]);
  packages.delete(undefined);
  return outputFiles[0].text;
}

function noticeOf(directory) {
  const { name, version, license } = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
  const files = readdirSync(directory).filter((file) => /^(licen[cs]e|notice)/i.test(file));
  return [`${name} ${version} (${license})`, ...files.map((file) => readFileSync(join(directory, file), "utf8"))].join(
    "\n\n",
  );
}

mkdirSync(OUTPUT, { recursive: true });
writeFileSync(join(OUTPUT, "zstd.js"), await bundle("@bokuweb/zstd-wasm", { plugins: [inlineWasm] }));
const thread = await bundle("dist/src/queue/thread-main.js", { plugins: [omitUnused] });
writeFileSync(join(OUTPUT, "thread.js"), `exports.THREAD_SCRIPT = ${JSON.stringify(thread)};\n`);
const propagators = await bundle("scripts/propagators.mjs", {
  external: ["@opentelemetry/api"],
  mainFields: ["module"],
});
// The API is an argument, because an application's bundler would fail on a `require` of a package that is not installed.
writeFileSync(
  join(OUTPUT, "propagators.js"),
  `exports.loadPropagators = (api) => ((module, require) => {\n${propagators}return module.exports;\n})({}, () => api);\n`,
);
writeFileSync(join(OUTPUT, "LICENSES.txt"), [...packages].sort().map(noticeOf).join("\n\n"));
