import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { propose } from "./change-sets";
import { answer, button, field, fill, perform, row, sees, storage } from "./controls";
import { go, test, until } from "./harness";
import { dialog } from "./table";

const FLAG = '{"state":"ENABLED","variants":{"on":{"api_key":"hunter-flag"},"off":{}},"defaultVariant":"on"}';

/** Reloads the page, and records every response from then on. Playwright would miss a stream that has not ended. */
async function record(page: Page): Promise<(pattern: RegExp) => Promise<string[]>> {
  await page.addInitScript(() => {
    const [send, responses] = [fetch, [] as { url: string; text: string }[]];
    async function recording(...request: Parameters<typeof fetch>) {
      const response = await send(...request);
      const entry = { url: new URL(response.url).pathname, text: "" };
      responses.push(entry);
      function write(text: string) {
        entry.text += text;
      }
      const copy = response.clone().body?.pipeThrough(new TextDecoderStream());
      copy?.pipeTo(new WritableStream({ write })).catch(() => {});
      return response;
    }
    Object.assign(window, { fetch: recording, responses });
  });
  await page.reload();
  const decoded = (text: string) => text.replace(/[\w+/]{8,}/g, (word) => `${word} ${Buffer.from(word, "base64")}`);
  return async (pattern) => {
    const all = await page.evaluate<{ url: string; text: string }[]>("responses");
    return all.filter(({ text }) => pattern.test(decoded(text))).map(({ url }) => url);
  };
}

test("no response has an unencrypted secret until it is asked for", async ({ world, prefix, open, defer }) => {
  const set = (environment: string, name: string, template: string, secrecy = "PLAIN") =>
    world.call("environments/write", { environment: prefix + environment, variables: [{ name, template, secrecy }], create: true });
  await set("staging", "SUPPLIER", "hunter");
  await set("prod", "SUPPLIER", "hunter");
  await set("prod", "SUPPLIER", "hunter", "SECRET");
  await set("prod", "DB_PASSWORD", "hunter-old");
  await world.put(`${prefix}prod/flags/maps`, FLAG);
  await world.put(`${prefix}prod/twice`, '{"password":"hunter","password":""}');
  await world.put(`${prefix}staging/mail`, '{"city":"Bonn", "password":"hunter-2"}');
  await world.put(`${prefix}prod/mail`, '{"password":"hunter-1","city":"Ulm"}');
  const id = await propose(world, "Move", { [`${prefix}prod/token`]: '"hunter"', [`${prefix}prod/limit`]: "1" });
  defer(() => world.call("changesets/discard", { id }));

  const page = await open("/overview");
  const responsesWith = await record(page);
  await sees(page, "DB_PASSWORD");
  await until(async () => (await responsesWith(/"created"/)).includes("/v3/watch"));
  const revision = await world.put(`${prefix}prod/mail`, '{"password":"hunter-2","city":"Bonn"}');
  await sees(page, "Bonn");
  await go(page, `/activity?prefix=${prefix}`);
  await button(page, "Undo the change of Password").waitFor();
  await button(page, "Undo the change of SUPPLIER").nth(1).waitFor();
  await go(page, `/activity?revision=${revision}`);
  await sees(page, "<hidden, changed>");
  await go(page, `/keys?prefix=${prefix}prod/`);
  await sees(page, "City: Bonn");
  await go(page, `/application?prefix=${prefix}`);
  await sees(row(page, "token"), "Move");
  assert.doesNotMatch(await row(page, "mail").innerText(), /Differs/);

  const cell = page.getByRole("button", { name: "DB_PASSWORD in prod:" });
  await cell.click();
  await fill(page, { "New value": "hunter-${new" });
  await field(page, "Encrypt").selectOption("PLAIN");
  await perform(page, "Review");
  await cell.click();
  await button(page, "History").click();
  await button(dialog(page), "Undo").nth(1).waitFor();
  assert.deepEqual(await responsesWith(/hunter/), []);

  await button(dialog(page), "Reveal").first().click();
  await sees(page, "hunter-${new");
  assert.ok((await responsesWith(/hunter/)).includes("/v3/history/changes"));

  // No mark is written back.
  await button(dialog(page), "Undo").first().click();
  await answer(page);
  assert.equal(await world.get(`${prefix}prod/env/DB_PASSWORD`), '"hunter-old"');
  await page.getByRole("switch").click();
  await perform(page, "Review");
  assert.match(String(await world.get(`${prefix}prod/flags/maps`)), /hunter-flag/);
});

test("hidden values are compared, and stay hidden beside an encrypted one", async ({ world, prefix, open }) => {
  const sealed = '{"$sealed":"v1.k.nonce.text"}';
  const rows = {
    database: ['{"dsn":"mysql://a:hunter@one","token":"hunter"}', '{"dsn":"mysql://a:hunter@two","token":"hunter"}'],
    password: ["hunter-1", "hunter-2"],
    supplier: ['{"login":"hunter"}', sealed],
    carrier: ['{"login":["hunter"],"city":"Ulm"}', `{"login":[${sealed}],"city":"Ulm"}`],
    maps: ['{"api_key":"hunter-maps"}'],
  };
  for (const [name, values] of Object.entries(rows)) {
    for (const [at, value] of values.entries()) await world.put(`${prefix}${at ? "prod" : "staging"}/${name}`, value);
  }
  await world.put(`${prefix}prod/password`, '"hunter-2"');
  for (const write of [{ template: "hunter", secrecy: "PLAIN" }, { template: "hunter", secrecy: "SECRET" }, { delete: true }]) {
    const variables = [{ name: "GONE", ...write }, { name: "HOST", template: "db1" }];
    await world.call("environments/write", { environment: `${prefix}prod`, variables, create: true });
  }

  const page = await open(`/activity?prefix=${prefix}`);
  const responsesWith = await record(page);
  await button(page, "Undo the change of GONE").nth(1).waitFor();
  await until(async () => !(await page.locator("[aria-busy=true]").count()));
  assert.doesNotMatch(await page.content(), /Saved again/);
  await go(page, `/application?prefix=${prefix}`);
  await sees(row(page, "carrier"), "Ulm");
  for (const name of ["database", "password"]) await sees(row(page, name), "Differs");
  assert.equal(await row(page, "database").locator("mark").count(), 2);
  await button(page, "Copy from staging").click();
  await sees(dialog(page), "maps is promoted");
  await answer(page, "Cancel");
  await go(page, `/compare?source=${prefix}staging&target=${prefix}prod`);
  await sees(row(page, "database.dsn"), "<hidden>");
  assert.deepEqual(await responsesWith(/hunter/), []);

  await page.getByRole("checkbox", { name: "maps" }).check();
  await button(page, "Reveal").click();
  await sees(page, "hunter@two");
  // Whatever enters the storage from now on stays there.
  await page.evaluate("Storage.prototype.removeItem = () => {}; 0");
  await button(page, "Add to draft").click();
  await button(page, "Propose 1 change").waitFor();
  await sees(page, "hunter-maps");
  assert.doesNotMatch(await storage(page), /hunter/);
});
