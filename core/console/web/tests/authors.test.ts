import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { propose } from "./change-sets";
import { answer, button, card, field, gone, link, openKey, row, sees } from "./controls";
import { go, test, until } from "./harness";
import { Shop } from "./shop";

const TEAM = { only: "cluster" } as const;
const entry = (page: Page, hasText: string) => page.locator(".feed-entry").filter({ hasText });

test("a published proposal names its author, and then its approver", TEAM, async ({ world, prefix, open }) => {
  const id = await propose(world, "Lower the fee", { [`${prefix}fee`]: "1" });
  await world.call("changesets/review", { id, verdict: "APPROVE" }, { user: "lead" });
  const { revision } = (await world.call("changesets/publish", { id })).change_set;
  await world.put(`${prefix}tax`, "2", { user: "lead", comment: `change set ${id}: Imitated` });

  const page = await open(`/key?key=${prefix}fee`, { user: "viewer" });
  await sees(page, "Changed by author, approved by lead, published by root ·");
  await openKey(page, `${prefix}tax`);
  await sees(page, "Changed by lead ·");
  await go(page, `/activity?revision=${revision}`);
  await sees(page.locator(".page-header"), "author, approved by lead");
  await go(page, `/activity?prefix=${prefix}&author=author`);
  await sees(entry(page, "Lower the fee").locator(".feed-origin"), /^author$/);
  assert.equal(await page.locator(".feed-entry").count(), 1);
});

test("a rejection stays on its author's home page until they have seen it", TEAM, async ({ world, prefix, open, inspect }) => {
  const page = await open("/overview", { user: "author" });
  for (const title of ["Read me", "Dismiss me"]) {
    const id = await propose(world, title, { [`${prefix}fee`]: "1" });
    await world.call("changesets/review", { id, verdict: "REJECT", comment: `Not ${id}` }, { user: "lead" });
    await sees(card(page, "Your rejected proposals"), `Rejected by lead: Not ${id}`);
  }
  await page.reload();
  await link(page, "Read me").waitFor();
  await inspect(page, "overview-rejected");
  await link(page, "Read me").click();
  await sees(field(page, "Steps"), "rejected");
  await go(page, "/overview");
  await link(page, "Dismiss me").waitFor();
  assert.equal(await link(page, "Read me").count(), 0);
  await button(page, "Dismiss").click();
  await gone(card(page, "Your rejected proposals"));

  const lead = await open("/overview", { user: "lead" });
  await card(lead, "Awaiting your review").waitFor();
  assert.equal(await card(lead, "Your rejected proposals").count(), 0);
  await go(lead, "/changes?state=closed");
  await link(lead, "Read me").waitFor();
  assert.deepEqual(await field(lead, "States").getByRole("link").allInnerTexts(), ["Open", "Scheduled", "Closed"]);
  await go(lead, "/changes?state=rejected");
  await sees(field(lead, "States").locator("[aria-current]"), "Rejected");
  await link(lead, "Read me").waitFor();
});

test("Protect offers only the roles of people who work there", TEAM, async (task) => {
  const shop = await Shop.create(task);
  const machines = [`cfgstore:decrypt:${shop.name}/prod`, `cfgstore:reveal:${shop.name}/prod`, `prefix:${task.prefix}`];
  await task.world.call("environments/declare", { environment: `${shop.name}/dev` });
  for (const name of [...machines, `cfgstore:approver:${shop.name}/dev`]) {
    await task.world.call("auth/role/add", { name });
    task.defer(() => task.world.call("auth/role/delete", { role: name }));
  }
  const page = await task.open(shop.settings);
  await button(page, "Protect prod").click();
  for (const label of ["Role of the approvers", "Kill switch"]) {
    await field(page, label).locator("option", { hasText: "leads" }).waitFor({ state: "attached" });
    assert.doesNotMatch(await field(page, label).innerText(), /cfgstore:|prefix:|Reveals|\/dev/);
  }
  await sees(page.getByRole("dialog"), `Protect ${shop.name}/prod`);
  assert.equal(await field(page, "Prefix").count(), 0);
  await task.inspect(page, "protect-environment");
  await answer(page, "Cancel");
});

test("Activity and Undo have plain words", { only: "embedded" }, async ({ world, prefix, open }) => {
  const environment = `${prefix.slice(1)}prod`;
  await world.call("environments/declare", { environment });
  await world.cfgctl("env", "set", environment, "PER_PAGE=39", "LABEL=");
  await world.cfgctl("env", "set", environment, "PER_PAGE=40", 'LABEL=a "b"', "--comment=Longer");
  const page = await open(`/activity?prefix=${prefix}`, { forms: true });
  await until(async () => assert.deepEqual(await entry(page, "Longer").locator("del, ins").allInnerTexts(), ["Empty", 'a "b"', "39", "40"]));
  await sees(entry(page, "Longer"), "somebody using cfgctl");
  assert.equal(await entry(page, "Longer").locator(".environment").first().innerText(), environment);
  await button(entry(page, "Longer"), "Undo the change of LABEL").click();
  await answer(page, "Undo");
  await link(page, "Undo the change of LABEL, PER_PAGE").click();
  await card(page, "PER_PAGE").waitFor();
  assert.doesNotMatch(await page.getByRole("main").innerText(), /env\//);
});

test("Undo takes an automatic encryption back only on request", { only: "embedded" }, async ({ world, prefix, open, inspect }) => {
  const [staging, key] = [`${prefix}staging`, `${prefix}staging/env/CACHE`];
  const write = (environment: string, template: string, comment?: string) =>
    world.call("environments/write", { environment, variables: [{ name: "CACHE", template }], create: true }, { comment });
  for (const environment of [staging, `${prefix}prod`]) await write(environment, "null");
  await write(staging, "redis://shop:Xk39vLq2@cache", "Use Redis");
  assert.match(String(await world.get(key)), /\$sealed/);

  const page = await open(`/activity?prefix=${prefix}`);
  const undo = () => button(entry(page, "Use Redis"), "Undo the change of CACHE").click();
  await undo();
  await sees(page, "It returns encrypted");
  await inspect(page, "undo-encryption");
  await answer(page, "Undo");
  assert.match(String(await world.get(key)), /\$sealed/);

  await undo();
  await page.getByRole("checkbox", { name: "store it unencrypted again" }).check();
  await answer(page, "Undo");
  assert.equal(await world.get(key), '"null"');
  await go(page, `/application?prefix=${prefix}`);
  await until(async () => (await row(page, "CACHE").getByText("null").count()) === 2);
  assert.equal(await page.getByText("Not encrypted").count(), 0);
});
