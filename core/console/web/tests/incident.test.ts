import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { propose } from "./change-sets";
import { answer, button, field, gone, link, MARKUP, perform, sees } from "./controls";
import { base64, go, test, until } from "./harness";

const PHONE = { width: 390, height: 664 };
const FLAG = '{"state":"ENABLED","variants":{"on":true,"off":false},"defaultVariant":"on"}';

const entry = (page: Page, hasText: string) => page.locator(".feed-entry").filter({ hasText });
const shows = (page: Page, title: string, values: string[]) =>
  until(async () => assert.deepEqual(await entry(page, title).locator("del, ins").allInnerTexts(), values));
const undo = (page: Page, title: string, name: string) => button(entry(page, title), `Undo the change of ${name}`).click();

async function undoOnly(page: Page, title: string, name: string) {
  await undo(page, title, name);
  await field(page, `Undo only ${name}`).check();
}

test("Activity shows fields and canaries, and undoes one field", { only: "cluster" }, async (task) => {
  const { world, prefix, open, inspect, defer } = task;
  const key = `${prefix}prod/shipping`;
  await world.put(key, '{"fee":4.90,"days":2,"note":"","password":"hunter2-old"}');
  await world.put(key, '{"fee":0,"days":3,"note":"","password":"hunter2-new"}', { comment: "Free", user: "lead" });
  const later = `{"fee":0,"days":4,"note":"${MARKUP}","password":"hunter2-new"}`;
  await world.put(key, later, { comment: "Later" });
  const id = await propose(world, "Move it", { [`${prefix}prod/host`]: '"db2"' });
  await world.call("releases/start", { id, plan: { steps: ["50%", "100%"] } });
  await world.call("releases/withdraw", { id, reason: "Errors" });

  const page = await open(`/activity?prefix=${prefix}`, { user: "author", forms: true });
  assert.deepEqual(await field(page, "Main").getByRole("link").allInnerTexts(), ["Applications", "Proposals", "Activity"]);
  await shows(page, "Free", ["4.90", "0", "2", "3", "••••••••", "••••••••"]);
  await sees(entry(page, "Free"), "lead");
  await sees(entry(page, "Later"), MARKUP);
  await shows(page, "Canary started", ["“db2”"]);
  await sees(entry(page, "Canary undone"), "for 50% of the requests: Errors");
  await inspect(page, "activity-rows");
  await undoOnly(page, "Free", "Fee");
  await sees(page.getByRole("dialog").locator("ins"), "4.90");
  await world.put(key, later.replace('"fee":0', '"fee":1'));
  await button(page, "Keep my version").click();
  await gone(button(page, "Keep my version"));
  await answer(page, "Undo");
  assert.equal(await world.get(key), later.replace('"fee":0', '"fee":4.90'));
  await undoOnly(page, "Free", "Fee");
  await sees(page, "There is nothing to undo");
  await answer(page, "Cancel");

  await world.call("protection/set", { rule: { prefix: base64(prefix), approvals: 1, role: "leads" } });
  defer(() => world.call("protection/remove", { prefix: base64(prefix) }));
  await undoOnly(page, "Free", "Days");
  await sees(page, "also replaces that later change");
  await inspect(page, "undo");
  await answer(page, "Propose");
  await sees(page, "Needs approval");
  await sees(page.locator("ins"), /^2$/);
  await perform(page, "Discard");
});

test("a reviewer's phone shows the secret's name before Approve", { only: "cluster", fresh: true, slow: true }, async (task) => {
  const { world, open, inspect } = task;
  const write = (variables: object[], more: object, user: string, comment?: string) =>
    world.call("environments/write", { environment: "shop/prod", variables, ...more }, { user, comment });
  await write([{ name: "DB_PASSWORD", template: "hunter2" }, { name: "HOST", template: "db1" }], { create: true }, "root");
  await write([{ name: "HOST", template: "db2" }], {}, "author", "Move");
  await world.put("/shop/prod/flags/chat", FLAG, { comment: "change set 2, kill switch" });
  await world.call("protection/set", { rule: { prefix: base64("/shop/prod/"), approvals: 1, role: "leads", kill_switch_role: "viewers" } });
  const { change_set } = await write([{ name: "DB_PASSWORD", template: "hunter3" }], { proposal: "Rotate" }, "author");
  const page = await open(`/changes?id=${change_set}`, { user: "lead", forms: true });
  await page.setViewportSize(PHONE);
  await sees(page, "The secret changes");
  const [change, approve, menu] = await Promise.all([page.locator("ins"), button(page, "Approve"), field(page, "Main")].map((each) => each.boundingBox()));
  assert(change && approve && menu && change.y < approve.y && approve.y < PHONE.height && menu.height < 50);
  assert.doesNotMatch(await page.content(), /would empty/);
  await inspect(page, "review-secret");
  await button(page, "Approve").click();
  await sees(page.getByRole("dialog"), "DB_PASSWORD");
  await inspect(page, "approve-secret");
  await answer(page);
  await perform(page, "Publish");

  await world.call("changesets/killflag", { key: base64("/shop/prod/flags/chat"), reason: "Broken" }, { user: "viewer" });
  await go(page, "/activity");
  await sees(entry(page, "Rotate").locator(".feed-origin"), "author");
  await sees(entry(page, "Rotate"), "approved by lead");
  await shows(page, "Rotate", ["••••••••", "••••••••"]);
  await sees(entry(page, "viewer").locator("ins"), /^Off/);
  assert.equal(await page.locator(".badge", { hasText: "Kill switch" }).count(), 1);
  await inspect(page, "activity-environment");
  await undo(page, "Move", "HOST");
  await answer(page);
  await until(async () => (await world.call("changesets/list")).change_sets.length === 3);

  const emptying = await write([{ name: "DB_PASSWORD", template: "" }], { proposal: "Empty" }, "author");
  await go(page, `/changes?id=${emptying.change_set}`);
  await sees(page, "this would empty the secret DB_PASSWORD");
});

test("Activity reads only so much of large values", { only: "embedded", slow: true }, async ({ world, prefix, open }) => {
  await world.put(`${prefix}small`, "7", { comment: "Small one" });
  for (let at = 0; at < 12; at++) await world.put(`${prefix}large`, JSON.stringify({ text: `${"a b ".repeat(100_000)}end${at}` }));
  const page = await open(`/activity?prefix=${prefix}`);
  await shows(page, "Small one", ["7"]);
  await sees(page.locator("ins"), "end11");
  await gone(page.locator("[aria-busy]").first());
  assert((await link(page, "Show the change").count()) > 0);
  assert((await page.getByRole("main").innerText()).length < 5000);
});

test("Undo keeps the rest of a group, and leaves a flag off", { slow: true }, async ({ world, prefix, open }) => {
  const [fees, flag] = [`${prefix}prod/fees`, `${prefix}prod/flags/map`];
  await world.put(fees, '{"cars":{"van":1,"bus":2}}');
  await world.put(fees, '{"pets":{"dog":10,"cat":5}}', { comment: "Swap" });
  await world.put(flag, FLAG);
  await world.cfgctl("flag", "set", flag, "--percentage=20%", "--comment=Narrow");
  await world.cfgctl("flag", "set", flag, "--percentage=5%");
  await world.cfgctl("flag", "disable", flag);
  const page = await open(`/activity?prefix=${prefix}`);
  for (const name of ["Pets › Dog", "Cars › Van", "Cars › Bus", "map"]) {
    await (name === "map" ? undo(page, "Narrow", name) : undoOnly(page, "Swap", name));
    await answer(page, "Undo");
  }
  assert.deepEqual(JSON.parse(String(await world.get(fees))), { pets: { cat: 5 }, cars: { van: 1, bus: 2 } });
  assert.match(String(await world.get(flag)), /cfgstore-off/);
});
