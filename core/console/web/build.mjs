// Bundles the page into dist/, or into the folder that the argument names.
import { readFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import "./generate.mjs";

const MAX_GZIP_BYTES = 310_000;

const { metafile } = await build({
  entryPoints: { console: "src/main.tsx", index: "static/index.html", icon: "static/icon.svg" },
  loader: { ".html": "copy", ".svg": "copy" },
  outdir: process.argv[2] ?? "dist",
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  metafile: true,
}).catch(() => process.exit(1)); // esbuild has printed the errors.

const size = Object.keys(metafile.outputs).reduce((sum, file) => sum + gzipSync(readFileSync(file)).length, 0);
console.log(`The console has ${size} bytes with gzip, of at most ${MAX_GZIP_BYTES}.`);
if (size > MAX_GZIP_BYTES) process.exit(1);
