#!/usr/bin/env node
// Reads the console's lock file.
// usage: npm-packages.mjs notices    prints the licence of each package that the page contains
//        npm-packages.mjs check      compares those licences with deny.toml, and checks the source of every package
import { readdirSync, readFileSync } from "node:fs";

const web = new URL("../../core/console/web/", import.meta.url);
const read = (path) => readFileSync(new URL(path, web), "utf8");
const locked = Object.entries(JSON.parse(read("package-lock.json")).packages)
  .filter(([path]) => path !== "")
  .map(([path, entry]) => ({ ...entry, path, name: path.split("node_modules/").at(-1) }));
const bundled = locked.filter((entry) => !entry.dev);

function fail(message) {
  console.error(`npm-packages: ${message}`);
  process.exitCode = 1;
}

function notices() {
  console.log("cfgstore is licensed under MIT or Apache-2.0. Its web console contains these libraries.");
  for (const { path, name, version, license } of bundled) {
    const files = readdirSync(new URL(path, web)).filter((file) => /^(licen[cs]e|notice)/i.test(file));
    if (files.length === 0) fail(`${name} has no licence file, so it cannot be shipped`);
    console.log(`\n===== ${name} ${version} (${license}) =====\n`);
    for (const file of files.sort()) console.log(read(`${path}/${file}`).trim());
  }
}

function check() {
  const allowed = JSON.parse(read("../../../deny.toml").match(/^\[licenses\]\nallow = (.*)/m)[1]);
  for (const { name, license } of bundled) {
    if (!allowed.includes(license)) fail(`${name} has the licence ${license}, which deny.toml does not allow`);
  }
  for (const { name, integrity, resolved } of locked) {
    if (!integrity || resolved) fail(`${name} needs a checksum and no URL in package-lock.json`);
  }
}

if (process.argv[2] === "notices") notices();
else if (process.argv[2] === "check") check();
else fail("the commands are `notices` and `check`");
