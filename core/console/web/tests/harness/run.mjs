// Runs tests/*.test.ts, or one program of tests/programs. It bundles them first, because Node 18 reads no TypeScript.
//
// usage: run.mjs [--all] [--screenshots DIR] [FILTER…]    A filter is a part of "file: name [world]".
//        run.mjs --program NAME [ARGUMENT…]

import { mkdirSync, readdirSync, rmSync } from "node:fs";
import { resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { build } from "esbuild";

process.chdir(fileURLToPath(new URL("../..", import.meta.url)));
process.setSourceMapsEnabled(true);

function entry() {
  if (process.argv[2] === "--program") {
    return `import "./programs/${process.argv.splice(2, 2)[1]}";`;
  }
  const files = readdirSync("tests").filter((file) => file.endsWith(".test.ts"));
  const loaders = files.map((file) => `"${file.replace(".test.ts", "")}": () => import("./${file}")`);
  return `import { run } from "./harness/runner"; await run({ ${loaders.join(", ")} });`;
}

// Node finds the packages only from a file below this project.
mkdirSync("node_modules/.cache", { recursive: true });
const outfile = resolve(`node_modules/.cache/tests-${process.pid}.mjs`);
process.on("exit", () => rmSync(outfile, { force: true }));
await build({
  stdin: { contents: entry(), resolveDir: resolve("tests") },
  outfile,
  bundle: true,
  packages: "external",
  platform: "node",
  target: "node18",
  format: "esm",
  sourcemap: "inline",
});
await import(pathToFileURL(outfile).href);
process.exit();
