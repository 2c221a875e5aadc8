// The manual's site is no part of the console, but shares its browser. It is opened from the disk, as in the packages.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { temporaryDirectory, test } from "./harness";

const ONCE = { only: "embedded" } as const;
let built: Promise<string> | undefined;

async function build(): Promise<string> {
  const folder = temporaryDirectory();
  await promisify(execFile)("../../../scripts/build/build-docs.py", [folder]);
  return folder;
}

async function address(page: string): Promise<string> {
  built ??= build();
  return pathToFileURL(join(await built, page)).href;
}

function pagesIn(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name);
    return entry.isDirectory() ? pagesIn(path) : path.endsWith(".html") ? [path] : [];
  });
}

test("every link leads to a file and a heading, and nothing comes from elsewhere", ONCE, async () => {
  const pages = new Map(pagesIn(fileURLToPath(await address(""))).map((path) => [path, readFileSync(path, "utf8")]));
  const broken: string[] = [];
  let count = 0;
  for (const [path, html] of pages) {
    for (const [, tag, link] of html.matchAll(/<(a|img|link|script|iframe)\b[^>]*? (?:href|src)="([^"]*)"/g)) {
      const url = new URL(link, pathToFileURL(path));
      const file = url.protocol === "file:" ? fileURLToPath(url) : undefined;
      const anchor = decodeURIComponent(url.hash.slice(1));
      const exists = file && (anchor ? pages.get(file)?.includes(` id="${anchor}"`) : existsSync(file));
      if (file ? !exists : tag !== "a") broken.push(`${path}: ${link}`);
      count++;
    }
  }
  assert.deepEqual(broken, []);
  assert.ok(count > pages.size);
});

test("a search finds the right page first", { ...ONCE, slow: true }, async ({ blank }) => {
  const page = await blank();
  const firstPages = { rollback: "changes/history", Alpine: "other/platforms", expire: "code/values" };
  for (const [word, first] of Object.entries(firstPages)) {
    await page.goto(await address("index.html"));
    await page.locator("#mdbook-search-toggle").click();
    await page.getByRole("searchbox").fill(word);
    await page.keyboard.press("End");
    await page.locator("#mdbook-searchresults a").first().click();
    await page.waitForURL((url) => !url.pathname.endsWith("/index.html"));
    assert.equal(page.url().replace(/[?#].*/, ""), await address(`docs/${first}.html`), word);
  }
});

/** What people type, by the page that they want. */
const QUERIES = {
  "docs/changes/canaries": ["canary", "automatic rollback"],
  "docs/changes/cfgctl": ["import yaml"],
  "docs/changes/console": ["admin UI"],
  "docs/changes/history": ["audit log", "revert", "how do I undo a change"],
  "docs/changes/proposals": ["schedule", "approval", "promote"],
  "docs/changes/schemas": ["validation"],
  "docs/code/composer": ["phpunit mock", "phpstan"],
  "docs/code/flags": ["feature toggle", "kill switch", "percentage rollout"],
  "docs/code/locks": ["mutex", "distributed lock"],
  "docs/code/php": ["octane", "transaction", "getInt"],
  "docs/code/values": ["dot notation", "TTL"],
  "docs/env/deploy": ["link"],
  "docs/env/laravel": ["config:cache", "laravel queue", "laravel pennant"],
  "docs/env/move": ["dotenv"],
  "docs/env/secrets": ["recovery key", "secrets", "encryption"],
  "docs/env/variables": ["environment variables", "rotate database password"],
  "docs/operate/access": ["SSO", "RBAC"],
  "docs/operate/backup": ["backup", "disaster recovery"],
  "docs/operate/cluster": ["add server", "high availability"],
  "docs/operate/docker": ["docker compose"],
  "docs/other/keyrings": ["keyring"],
  "docs/other/platforms": ["macOS"],
  "docs/reference/settings": ["php.ini"],
  "docs/start/choosing": ["alternatives", "vs etcd"],
  "docs/start/install": ["uninstall", "install ubuntu"],
  "docs/start/quickstart": ["quick start"],
  "docs/troubleshooting/installation": ['Class "Cfgstore\\Client" not found'],
  "php-ext/cfgstore.stub.php": ["Client::getInt", "Client::put"],
};

test("an ordinary query has the right page among its first three results", { ...ONCE, slow: true }, async ({ blank }) => {
  const page = await blank();
  await page.goto(await address("index.html"));
  await page.locator("#mdbook-search-toggle").click();
  const missed: string[] = [];
  for (const [wanted, queries] of Object.entries(QUERIES)) {
    for (const query of queries) {
      await page.getByRole("searchbox").fill(query);
      await page.keyboard.press("End");
      await page.locator("#mdbook-searchresults-header", { hasText: `'${query}'` }).waitFor();
      const first = await page
        .locator("#mdbook-searchresults a")
        .evaluateAll((all) => all.slice(0, 3).map((a) => a.getAttribute("href")?.split("?")[0]));
      if (!first.includes(`${wanted}.html`)) missed.push(`${query}: ${first.join(", ")}`);
    }
  }
  assert.deepEqual(missed, []);
});

test("the PHP reference has every public method, and none of the stub's scaffolding", ONCE, async ({ blank }) => {
  const page = await blank();
  await page.goto(await address("php-ext/cfgstore.stub.php.html"));
  const shown = await page.locator("main").innerText();
  const stub = readFileSync("../../../php-ext/cfgstore.stub.php", "utf8");
  const methods = (text: string) => text.match(/public function \w+/g)?.sort();
  assert.deepEqual(methods(shown), methods(stub));
  assert.doesNotMatch(shown, /<\?php|\/\*\*|^namespace|@(param|return|throws|var)|private function/m);
});

test("it follows the dark theme, and has a menu on a phone", { ...ONCE, slow: true }, async ({ blank }) => {
  const page = await blank();
  await page.setViewportSize({ width: 375, height: 740 });
  const backgrounds = new Set<string>();
  for (const colorScheme of ["light", "dark"] as const) {
    await page.emulateMedia({ colorScheme });
    await page.goto(await address("index.html"));
    backgrounds.add(await page.evaluate(() => getComputedStyle(document.documentElement).backgroundColor));
  }
  assert.equal(backgrounds.size, 2);
  await page.locator("#mdbook-sidebar-toggle").click();
  await page.locator("#mdbook-sidebar").getByRole("link", { name: "Tutorial" }).click();
  await page.getByRole("heading", { name: "Undo a change" }).waitFor();
});

test("each page of the index opens without an error, and fits a phone", { ...ONCE, slow: true }, async ({ blank }) => {
  const page = await blank();
  await page.setViewportSize({ width: 375, height: 740 });
  await page.goto(await address("docs/README.html"));
  const links = await page.locator("main li a").evaluateAll((all) => all.map((a) => (a as HTMLAnchorElement).href));
  assert.ok(links.length > 50);
  const wide: string[] = [];
  for (const link of links) {
    await page.goto(link);
    if (await page.locator("#mdbook-content").evaluate((main) => main.scrollWidth > innerWidth)) wide.push(link);
  }
  assert.deepEqual(wide, []);
});
