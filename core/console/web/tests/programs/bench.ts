// Measures the console of `cfgctl ui` on a large store, in turns with a small one.
//
// usage: npm run bench -- [--keys 100000] [--rounds 7]

import { parseArgs } from "node:util";
import type { Page } from "playwright-core";
import { bar, button } from "../controls";
import { enter, go, launch, newPage, preferJson } from "../harness/browser";
import { Embedded } from "../harness/embedded";
import { TIMEOUT_MS } from "../harness/wait";
import { base64 } from "../harness/world";

const { values } = parseArgs({ options: { keys: { type: "string" }, rounds: { type: "string" } } });
const [KEYS, ROUNDS] = [Number(values.keys ?? 100_000), Number(values.rounds ?? 7)];
if (!(KEYS >= 1 && ROUNDS >= 1)) throw new Error("--keys and --rounds take a positive number");
const FOLDER = "/shop/products/";
const DOCUMENT = "/shop/catalogue";
const ROW = ".virtual-list a";

type Times = Record<string, number>;

const quantile = (numbers: number[], share: number) =>
  [...numbers].sort((a, b) => a - b)[Math.floor(numbers.length * share)] ?? NaN;

/** All keys lie in one folder and have 1 KiB. Only the last value has the word that the search looks for. */
async function createStore(keys: number, variables: number): Promise<Embedded> {
  const world = new Embedded();
  await world.start();
  const put = (at: number) => {
    const value = `${`{"id":${at},"text":"${at === keys - 1 ? "needle" : ""}`.padEnd(1022, " fine green linen")}"}`;
    return { request_put: { key: base64(FOLDER + String(at).padStart(8, "0")), value: base64(value) } };
  };
  for (let first = 0; first < keys; first += 128) {
    await world.call("kv/txn", {
      success: Array.from({ length: Math.min(128, keys - first) }, (_, at) => put(first + at)),
    });
  }
  for (const name of ["dev", "qa", "staging", "demo", "prod"]) {
    const variable = (at: number) => ({ name: `OPTION_${at}`, template: `${at % 3 ? "value" : name} ${at}`, secrecy: at % 10 ? "PLAIN" : "SECRET" });
    await world.call("environments/write", { environment: `blog/${name}`, variables: Array.from({ length: variables }, (_, at) => variable(at)), create: true });
  }
  return world;
}

function catalogue(bytes: number): string {
  const item = { name: "Linen shirt", price: 49.5, sizes: ["S", "M", "L"] };
  return JSON.stringify(Array(Math.ceil(bytes / (JSON.stringify(item).length + 1))).fill(item));
}

/** Waits for the first frame with a matching element. Playwright's own waits look too seldom for a measurement. */
function painted(page: Page, selector: string): Promise<void> {
  return page.evaluate(
    async ([selector, timeoutMs]) => {
      const deadline = performance.now() + timeoutMs;
      // The editor lies in a shadow root.
      const roots = () => [document, ...Array.from(document.querySelectorAll("div"), (each) => each.shadowRoot)];
      do {
        await new Promise(requestAnimationFrame);
        if (performance.now() > deadline) throw new Error(`${selector} did not appear`);
      } while (!roots().some((root) => root?.querySelector(selector)));
      await new Promise((done) => setTimeout(done));
    },
    [selector, TIMEOUT_MS] as const,
  );
}

/** Returns the milliseconds of an action, until the page shows its result. */
async function time(page: Page, action: () => Promise<unknown>, result?: string): Promise<number> {
  const began = performance.now();
  await action();
  if (result) await painted(page, result);
  return performance.now() - began;
}

function frameTimes(page: Page): Promise<number[]> {
  return page.locator(".virtual-list").evaluate(async (list) => {
    const times: number[] = [];
    for (let last = await new Promise(requestAnimationFrame); times.length < 300; ) {
      list.scrollTop += 130;
      const now = await new Promise(requestAnimationFrame);
      times.push(now - last);
      last = now;
    }
    return times;
  });
}

async function measure(page: Page, world: Embedded, variables: number): Promise<Times> {
  const times: Times = {};
  await enter(page, await world.address(), "/overview");
  // The server forbids caching, so a reload fetches everything again.
  const reload = () => page.reload({ waitUntil: "commit" });
  times["first screen: overview"] = await time(page, reload, ".shell main:not(:has(.loading)) .card");
  const began = performance.now();
  times["table: first screen"] = await time(page, () => go(page, "/application?prefix=/blog/"), ".matrix-value");
  await painted(page, `.matrix tr:nth-child(${variables + 1}) .matrix-value`);
  times["table: all rows"] = performance.now() - began;
  await page.locator(".matrix-value").first().click();
  const edits = [];
  for (const key of "1234567890") edits.push(await time(page, () => page.keyboard.press(key), ".draft-bar"));
  times["table: keystroke"] = quantile(edits, 0.5);
  await page.keyboard.press("Escape");

  await go(page, `/keys?prefix=${FOLDER}`);
  times["first screen: list of keys"] = await time(page, reload, ROW);

  const frames = await frameTimes(page);
  times["scrolling: median frame"] = quantile(frames, 0.5);
  times["scrolling: 99th percentile"] = quantile(frames, 0.99);

  await page.getByLabel("Search", { exact: true }).focus();
  times["search by value"] = await time(page, () => page.keyboard.insertText("needle"), `${ROW} mark`);
  times["the same with cfgctl search"] = await time(page, () => world.cfgctl("search", "needle", `--prefix=${FOLDER}`));

  times["document: open"] = await time(page, () => go(page, `/key?key=${DOCUMENT}`), ".cm-line");
  await page.getByRole("textbox", { name: "Value" }).press("ArrowRight");
  const strokes = [];
  for (const key of "1234567890,") strokes.push(await time(page, () => page.keyboard.press(key), ".cm-line"));
  times["document: keystroke"] = quantile(strokes, 0.5);
  // It begins at the last keystroke, so that it includes the checks of the value wherever they run.
  async function save() {
    await button(bar(page), "Save").focus();
    await page.keyboard.press("Enter");
  }
  times["document: check and save"] = await time(page, save, ".receipt");
  if (!(await world.get(DOCUMENT))?.includes("1234567890,")) throw new Error("the edit was not stored");
  return times;
}

const stores = [
  { title: `${KEYS} keys, document of 1 MB, 5 × 500 variables`, world: await createStore(KEYS, 500), variables: 500, bytes: 1e6, rounds: [] as Times[] },
  { title: "1000 keys, document of 1 KB, 5 × 80 variables", world: await createStore(1000, 80), variables: 80, bytes: 1e3, rounds: [] as Times[] },
];
const browser = await launch();
for (let round = 0; round < ROUNDS; round++) {
  for (const { world, variables, bytes, rounds } of stores) {
    await world.put(DOCUMENT, catalogue(bytes));
    const page = await newPage(browser);
    await preferJson(page);
    rounds.push(await measure(page, world, variables));
    await page.context().close();
  }
}
await browser.close();

console.log(`| median of ${ROUNDS} rounds | ${stores.map(({ title }) => title).join(" | ")} |\n|---|---|---|`);
for (const name of Object.keys(stores[0]?.rounds[0] ?? {})) {
  const samples = stores.map(({ rounds }) => rounds.map((times) => times[name] ?? NaN));
  console.log(`| ${name} | ${samples.map((each) => `${quantile(each, 0.5).toFixed(1)} ms`).join(" | ")} |`);
}
