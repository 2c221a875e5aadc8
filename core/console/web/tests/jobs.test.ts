// The daily jobs in an application's table: creating, deleting and promoting rows, and pasting lines.
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { answer, bar, button, field, fill, gone, perform, save, sees } from "./controls";
import { go, test } from "./harness";
import { Shop } from "./shop";
import { cell, cellEditor, dialog, edit, pasteHere, tick } from "./table";

const TEAM = { only: "cluster" } as const;
const SLOW = { ...TEAM, slow: true };
const ENVIRONMENTS = ["staging", "prod"];

async function chooseRows(page: Page, job: string, ...names: string[]): Promise<void> {
  for (const name of names) await field(page, `Select ${name}`).check();
  await button(page.locator(".matrix thead"), job).click();
}

test("a flag is created in several environments, and deleted from the list to clean up", TEAM, async (task) => {
  const { world, prefix } = task;
  const shop = await Shop.create(task);
  const page = await shop.invite("editor");
  const stored = () => Promise.all(ENVIRONMENTS.map(async (each) => JSON.parse((await world.get(`${prefix}${each}/flags/cart`)) ?? "{}").defaultVariant));

  await go(page, `${shop.table}&kind=flags`);
  await button(page, "New flag").click();
  await fill(page, { Name: "cart" });
  await answer(page);
  await page.getByRole("switch", { name: `${prefix}staging/flags/cart` }).click();
  await page.getByRole("switch", { checked: true }).waitFor();
  await save(page);
  assert.deepEqual(await stored(), ["on", "cfgstore-off"]);

  await page.getByRole("switch", { checked: true }).click();
  await save(page);
  await button(page, "Flags to clean up").click();
  await button(page, "Delete cart").click();
  await task.inspect(page, "delete-rows");
  await button(page, "Add to draft").click();
  await sees(dialog(page), "In your draft");
  await answer(page, "Close");
  await save(page);
  assert.deepEqual(await stored(), [undefined, undefined]);
});

test("ticked rows are promoted, but no secret, excluded field or other row", TEAM, async (task) => {
  const { world, prefix } = task;
  const shop = await Shop.create(task);
  await shop.set("staging", { MAIL_HOST: "new.test", DB_USERNAME: "staging", PER_PAGE: "39" });
  await world.cfgctl("flag", "init", `${prefix}staging/flags/cart`, "--on");
  await world.put(`${prefix}staging/shipping`, '{"fee":5,"host":"staging"}');
  await world.put(`${prefix}prod/shipping`, '{"fee":4,"host":"prod"}');
  await world.put(`${prefix}prod/`, '{"not_promoted":["shipping.host"]}');
  const page = await shop.invite("editor");

  await chooseRows(page, "Promote", "cart", "shipping", "MAIL_HOST", "PER_PAGE", "DB_PASSWORD");
  await sees(dialog(page), /DB_PASSWORD stays. A secret/);
  await sees(dialog(page), /shipping is promoted in part. Excluded/);
  await task.inspect(page, "promote-rows");
  await answer(page);
  await cell(page, "MAIL_HOST", "prod").click();
  assert.equal(await field(cellEditor(page), "Value").inputValue(), "new.test");
  await save(page);

  const exported = await world.cfgctl("env", "export", `${shop.name}/prod`);
  assert.deepEqual(exported.match(/^\w+=.*/gm), ["DB_PASSWORD=hunter-prod", "DB_USERNAME=shop1", "MAIL_HOST=new.test", "PER_PAGE=39"]);
  assert.equal(await world.get(`${prefix}prod/shipping`), '{"fee":5,"host":"prod"}');
  assert.equal(await shop.countRevisions("prod/flags/cart", "prod/shipping", "prod/env/MAIL_HOST"), 1);
});

test("promoting the name of a database is warned of, but only if its row is ticked", SLOW, async (task) => {
  const shop = await Shop.create(task);
  for (const each of ENVIRONMENTS) await shop.set(each, { APP_KEY: "base64:c2hvcA==", DB_DATABASE: `shop_${each}`, PER_PAGE: each });
  const page = await shop.invite("editor");

  await chooseRows(page, "Promote", "PER_PAGE");
  await sees(dialog(page), "PER_PAGE is promoted");
  assert.doesNotMatch(await dialog(page).innerText(), /database/);
  await answer(page, "Cancel");
  await chooseRows(page, "Promote", "DB_DATABASE");
  await sees(dialog(page), "changes the database");
  await answer(page);
  await button(bar(page), "Review").click();
  assert.match(await field(page, "Reason").inputValue(), /changes the database/);
});

test("a setting of plain text gets the keyboard, and Enter finishes it", TEAM, async (task) => {
  const shop = await Shop.create(task);
  const key = `${task.prefix}prod/banner`;
  await task.world.put(key, "Hello");
  const page = await shop.invite("editor");
  await cell(page, "banner", "prod").click();
  await page.locator(".cm-focused").waitFor();
  await page.keyboard.press("Control+a");
  await page.keyboard.insertText("Big sale");
  await page.keyboard.press("Enter");
  await gone(page.locator(".row-editor"));
  await save(page);
  assert.equal(await task.world.get(key), "Big sale");
});

test("a promotion sums up the equal rows, and takes no drafted value for an equal one", SLOW, async (task) => {
  const page = await (await Shop.create(task)).invite("editor");
  await edit(page, "MAIL_HOST", "staging", "new.test");
  await chooseRows(page, "Promote", "MAIL_HOST", "DB_USERNAME");
  await sees(dialog(page), "MAIL_HOST stays. Save your draft's change in staging first.");
  await sees(dialog(page), "1 row is the same already.");
});

test("a new setting is refused if its key takes only encrypted values", SLOW, async (task) => {
  const shop = await Shop.create(task);
  const pattern = `${task.prefix}prod/contract`;
  await task.world.call("schemas/bind", { schema: { pattern, sealed: true } });
  task.defer(() => task.world.call("schemas/unbind", { pattern }));
  const page = await shop.invite("editor");

  await go(page, `${shop.table}&kind=settings`);
  await button(page, "New setting").click();
  await fill(page, { Name: "contract", Value: "private" });
  await tick(dialog(page), "prod");
  await button(page, "Add to draft").click();
  await sees(dialog(page), "takes only encrypted values");
  assert.equal(await bar(page).count(), 0);
});

test("the undo of a prefix goes through the draft, and replaces no drafted edit", SLOW, async (task) => {
  const { world, prefix } = task;
  const shop = await Shop.create(task);
  const revision = await world.put(`${prefix}prod/fee`, "5");
  await world.put(`${prefix}prod/fee`, "50");
  await world.put(`${prefix}prod/late`, "1");
  await shop.set("prod", { MAIL_HOST: "wrong.test", DB_PASSWORD: "wrong" });
  const page = await shop.invite("editor");

  await edit(page, "MAIL_HOST", "prod", "typed.test");
  await go(page, `/keys?prefix=${prefix}prod/&view=rollback&revision=${revision}`);
  await sees(page, "changes 4 keys");
  await task.inspect(page, "rollback");
  await button(page, "Undo later changes…").click();
  await sees(page, "Your draft has a change of");
  await perform(page, "Discard the draft");

  await button(page, "Undo later changes…").click();
  await answer(page, "Save 4 changes");
  await sees(page, "All keys are as they were");
  assert.equal((await world.cfgctl("env", "get", `${shop.name}/prod`, "DB_PASSWORD")).trim(), "hunter-prod");
  assert.equal(await shop.countRevisions("prod/fee", "prod/env/MAIL_HOST", "prod/env/DB_PASSWORD"), 1);
});

test("ticked rows of every kind are deleted only in the ticked environments", SLOW, async (task) => {
  const { world, prefix } = task;
  const shop = await Shop.create(task);
  for (const each of ENVIRONMENTS) await world.put(`${prefix}${each}/fee`, "5");
  const page = await shop.invite("editor");
  await chooseRows(page, "Delete", "fee", "MAIL_HOST");
  await button(page, "Add to draft").click();
  await sees(dialog(page), "Tick at least one environment");
  await tick(dialog(page), "staging");
  await answer(page);
  await save(page);

  const exists = async (path: string) => (await world.get(prefix + path)) !== undefined;
  const found = await Promise.all(ENVIRONMENTS.flatMap((each) => [exists(`${each}/fee`), exists(`${each}/env/MAIL_HOST`)]));
  assert.deepEqual(found, [false, false, true, true]);
});

test("lines that name variables are offered as such in every field, and a value may contain =", SLOW, async (task) => {
  const shop = await Shop.create(task);
  const page = await shop.invite("editor");
  const stored = async (name: string) => (await task.world.cfgctl("env", "get", `${shop.name}/prod`, name)).trim();

  await cell(page, "DB_PASSWORD", "prod").click();
  await pasteHere(page, "# From the provider\r\nexport DB_PASSWORD='new one'\r\n");
  await answer(page, "Add to draft");
  await save(page);
  assert.equal(await stored("DB_PASSWORD"), "new one");

  for (const value of ["QUJDRA==", "host=db;port=1", "HOST=db;PORT=1"]) {
    await cell(page, "MAIL_HOST", "prod").click();
    await pasteHere(page, value);
    if (value.startsWith("HOST")) await answer(page, "It is one value");
    await save(page);
    assert.equal(await stored("MAIL_HOST"), value);
  }

  await button(page, "New variable").click();
  await field(page, "Name").focus();
  await pasteHere(page, "PER_PAGE=39");
  await tick(page.getByRole("dialog", { name: "Paste variables" }), "prod");
  await button(page.getByRole("dialog", { name: "Paste variables" }), "Add to draft").click();
  await gone(page.locator("dialog").first());
  await save(page);
  assert.equal(await stored("PER_PAGE"), "39");

  await cell(page, "DB_PASSWORD", "prod").click();
  await page.keyboard.insertText("- DB_PASSWORD=from-compose");
  await button(bar(page), "Save").click();
  await sees(dialog(page), 'begins with "DB_PASSWORD="');
  await answer(page, "Cancel");
  await edit(page, "DB_PASSWORD", "prod", "zero\u200bwidth");
  await button(bar(page), "Save").click();
  await sees(dialog(page), "has an invisible character");
});

test("with 80 variables, flags come first, and a phone has a value on its first screen", SLOW, async (task) => {
  const { world, prefix } = task;
  const shop = await Shop.create(task);
  const options = Object.fromEntries(Array.from({ length: 77 }, (_, at) => [`OPTION_${at}`, `value ${at}`]));
  for (const each of ["dev", ...ENVIRONMENTS]) {
    await shop.set(each, options);
    await world.cfgctl("flag", "init", `${prefix}${each}/flags/cart`, "--on");
    await world.put(`${prefix}${each}/fee`, "5");
  }
  await shop.protect();
  const page = await shop.invite("editor");
  await page.setViewportSize({ width: 390, height: 600 });
  const box = await page.getByRole("switch").first().boundingBox();
  assert.ok(box && box.y + box.height < 600, `the first value ends at ${box?.y}`);

  await page.setViewportSize({ width: 1280, height: 800 });
  await task.inspect(page, "jobs-table");
  await cell(page, "fee", "staging").click();
  await page.locator(".row-editor input:focus").fill("6");
  await field(page, "Select cart").check();
  await task.inspect(page, "jobs-setting");
  await button(page, "Open cart in staging").click();
  await sees(page, "Try a user");
  await task.inspect(page, "jobs-flag");
});
