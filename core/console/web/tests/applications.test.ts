import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { propose } from "./change-sets";
import { answer, button, card, field, fill, gone, link, MARKUP, perform, row, save, sees, storage } from "./controls";
import { base64, go, passwordOf, type Task, test } from "./harness";
import { cell, cellEditor, choose, columns, dialog, edit, tick } from "./table";

const SLOW = { slow: true };
const FLAG = '{"state":"ENABLED","variants":{"on":true,"off":false},"defaultVariant":"on"}';

const names = (page: Page) => page.locator("th[scope=row] strong").allInnerTexts();

/** Declares staging and prod. */
async function prepare({ world, prefix }: Task) {
  const full = (environment: string) => prefix.slice(1) + environment;
  function set(environment: string, values: Record<string, string>) {
    const variables = Object.entries(values).map(([name, template]) => ({ name, template }));
    return world.call("environments/write", { environment: full(environment), variables, create: true });
  }
  await set("staging", { APP_NAME: MARKUP, VAT: "0.19", DB_PASSWORD: "hunter-staging", SEARCH: "sql" });
  await set("prod", { APP_NAME: "Shop", VAT: "0.19", DB_PASSWORD: "hunter-prod" });
  const get = async (environment: string, name: string) =>
    JSON.parse(await world.cfgctl("--json", "env", "get", full(environment), name)).value;
  return { set, get, address: `/application?prefix=${prefix}` };
}

test("a variable is added, copied, changed by two editors, deleted and brought back", SLOW, async (task) => {
  const { set, get, address } = await prepare(task);
  const page = await task.open(address);
  await sees(cell(page, "APP_NAME", "staging"), MARKUP);
  await task.inspect(page, "application");
  await button(page, "Different 1").click();
  assert.deepEqual(await names(page), ["APP_NAME"]);
  await button(page, "Different 1").click();

  const text = "line one\n  pa${ss ü";
  await button(page, "New variable").click();
  await fill(dialog(page), { Name: "BANNER", Value: text });
  await tick(dialog(page), "staging");
  await task.inspect(page, "variable-new");
  await answer(page);
  await sees(page.locator(".matrix-value:focus"), "line one");
  await page.keyboard.press("Shift");
  const gap = await page.locator(".matrix-value:focus-visible").evaluate((value) => {
    const { outlineWidth, outlineOffset } = getComputedStyle(value);
    const ringBottom = value.getBoundingClientRect().bottom + Number.parseFloat(outlineWidth) + Number.parseFloat(outlineOffset);
    return Math.round(Number(document.querySelector(".matrix-unsaved")?.getBoundingClientRect().top) - ringBottom);
  });
  assert.ok(gap >= 0, `the focus ring covers ${-gap} pixels of the line below it`);
  await save(page);
  await sees(cell(page, "BANNER", "staging"), "line one");
  await choose(page, "BANNER", "staging");
  await tick(cellEditor(page), "prod");
  await save(page);
  assert.equal(await get("prod", "BANNER"), text);

  await edit(page, "VAT", "prod", "0.07");
  await set("prod", { VAT: "0.16" });
  await sees(row(page, "VAT"), "somebody else has changed it");
  await button(page, "Save").click();
  await sees(dialog(page), "0.16");
  assert.ok(await button(page, "Save 1 change").isDisabled());
  await task.inspect(page, "variable-conflict");
  await button(page, "Keep my version").click();
  await answer(page);
  await sees(cell(page, "VAT", "prod"), "0.07");

  await choose(page, "VAT", "prod", "Delete");
  await save(page);
  await sees(cell(page, "VAT", "prod"), "Missing");
  await choose(page, "VAT", "prod", "History", "Undo");
  await answer(page);
  assert.equal(await get("prod", "VAT"), "0.07");
});

test("an unencrypted password is masked, warned of, and encrypted when it is copied", { only: "embedded" }, async (task) => {
  const { world, prefix } = task;
  const { address } = await prepare(task);
  const variables = [{ name: "MAIL_PASSWORD", template: "hunter-mail", secrecy: "PLAIN" }];
  await world.call("environments/write", { environment: `${prefix}staging`, variables });
  const forms = ['"passwords":{"db":"hunter#"}', '"password":{"prod":"hunter#"}', '"name":"DB_PASSWORD","value":"hunter#"', '"password":9876543#'];
  for (const version of "12") {
    for (const [at, form] of forms.entries()) await world.put(`${prefix}prod/s${at}`, `{${form},"city":"Town #"}`.replaceAll("#", version));
  }
  const page = await task.open(`/activity?prefix=${prefix}`);
  async function showsNoSecret() {
    await page.getByText("Town 2").nth(3).waitFor();
    assert.doesNotMatch(await page.content(), /hunter|9876543/);
  }
  await showsNoSecret();
  await go(page, address);
  await page.setViewportSize({ width: 390, height: 844 });
  await choose(page, "MAIL_PASSWORD", "staging");
  const isWhole = await field(page, "Encrypt").evaluate((select) => {
    // A touch screen gets this size.
    select.style.fontSize = "16px";
    const shown = select.clientWidth;
    Object.assign(select.style, { flex: "none", width: "max-content" });
    return shown >= select.clientWidth;
  });
  assert.ok(isWhole, "the choice of encryption is clipped");
  await tick(cellEditor(page), "prod");
  await button(page, "Use the stored secret").click();
  await button(page, "Review").click();
  await sees(dialog(page), "Encrypted");
  await showsNoSecret();
  await answer(page);
  assert.doesNotMatch(String(await world.get(`${prefix}prod/env/MAIL_PASSWORD`)), /hunter|undefined/);
});

test("the Tab key crosses the table row by row", { only: "embedded", slow: true }, async (task) => {
  const page = await task.open((await prepare(task)).address);
  await field(page, "Select APP_NAME").focus();
  for (const name of ["APP_NAME", "DB_PASSWORD", "SEARCH", "VAT"]) {
    for (const control of [field(page, `Select ${name}`), button(page, name)]) {
      await control.and(page.locator(":focus")).waitFor();
      await page.keyboard.press("Tab");
    }
    for (const environment of ["staging", "prod"]) {
      await sees(page.locator(":focus"), `${name} in ${environment}:`);
      await page.keyboard.press("Tab");
    }
  }
});

test("a secret is revealed on request, copied, and restored unread", { ...SLOW, only: "cluster" }, async (task) => {
  const { get, address } = await prepare(task);
  const page = await task.open(address);
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await choose(page, "DB_PASSWORD", "staging", "Copy");
  await button(page, "Copied").waitFor();
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), "hunter-staging");
  assert.doesNotMatch(await page.content(), /hunter/);
  await button(page, "Reveal").click();
  await sees(page, "hunter-staging");
  await tick(cellEditor(page), "prod");
  await button(page, "Use the stored secret").click();
  await sees(page, "the same secret");
  await task.inspect(page, "variable-copy");
  await perform(page, "Review");
  assert.equal(await get("prod", "DB_PASSWORD"), "hunter-staging");
  assert.doesNotMatch((await page.content()) + (await storage(page)), /hunter/);

  const author = await task.open(address, { user: "author" });
  await choose(author, "DB_PASSWORD", "prod", "History");
  await sees(dialog(author), "Added");
  await task.inspect(author, "variable-history");
  await button(author, "Undo").first().click();
  await answer(author);
  assert.equal(await get("prod", "DB_PASSWORD"), "hunter-prod");
});

test("the draft knows of proposed secrets and temporary values", { ...SLOW, only: "embedded" }, async (task) => {
  const { world, prefix } = task;
  const { address } = await prepare(task);
  const suggest = async (variable: object) =>
    (await world.call("environments/write", { environment: `${prefix}prod`, variables: [variable], proposal: "Why" })).change_set;
  await suggest({ name: "SUPPLIER", template: "a", secrecy: "SECRET" });
  const [id, start_unix_ms] = [await suggest({ name: "VAT", template: "0.07" }), Date.now() + 3_600_000];
  await world.call("changesets/setperiod", { id, period: { start_unix_ms, end_unix_ms: start_unix_ms + 1 } });
  await world.call("changesets/publish", { id });
  const page = await task.open(address);
  await edit(page, "SUPPLIER", "staging", "b");
  await save(page);
  assert.match(String(await world.get(`${prefix}staging/env/SUPPLIER`)), /\$sealed/);
  await choose(page, "VAT", "prod");
  await tick(cellEditor(page), "staging");
  await sees(page, "only temporary");
  await page.keyboard.press("Escape");
  await edit(page, "VAT", "prod", "0.05");
  await button(page, "Review").click();
  await answer(page, "Propose 1 change");
  await sees(page, "only for a while");
  await go(page, `/compare?source=${prefix}staging&target=${prefix}prod`);
  await sees(page, "values of the target are only temporary");
  await world.call("environments/write", { environment: `${prefix}prod`, variables: [{ name: "VAT", template: "7" }] });
  await go(page, `/activity?prefix=${prefix}prod/`);
  await button(page, "Undo the change of VAT").nth(1).waitFor();
  await gone(page.locator("[aria-busy=true]").first());
  await button(page, "Undo the change of VAT").first().click();
  await sees(page, "had temporary values at that time");
});

test("a viewer of one environment sees only that", { ...SLOW, only: "cluster" }, async (task) => {
  const { world, prefix, open } = task;
  await prepare(task);
  const name = "prod-viewer";
  await world.call("auth/user/add", { name, password: passwordOf(name) });
  await world.call("auth/role/add", { name });
  await world.call("auth/role/grant", {
    name,
    perm: { key: base64(`${prefix}prod/`), range_end: base64(`${prefix}prod0`) },
  });
  await world.call("auth/user/grant", { user: name, role: name });
  const page = await open("/overview", { user: name });
  await link(page.locator(".application-cards"), prefix.slice(1, -1)).click();
  await choose(page, "DB_PASSWORD", "prod");
  await sees(page, "You may not change");
  assert.deepEqual(await cellEditor(page).getByRole("button").allInnerTexts(), ["Close", "History"]);
  assert.deepEqual(await columns(page), ["prod"]);
});

test("prefixes stand for environments, and the home page finds a flag", SLOW, async ({
  world,
  prefix,
  open,
  inspect,
  defer,
}) => {
  await world.put(`${prefix}staging/flags/gift-wrap`, FLAG);
  await world.put(`${prefix}staging/shipping`, '{"fee":5.90,"password":"hunter2-Xk29"}');
  await world.put(`${prefix}prod/shipping`, '{"password":"hunter2-Xk29", "fee":4.90}');
  await world.put(`${prefix}currency`, '"EUR"');
  const id = await propose(world, "Sale", { [`${prefix}prod/banner`]: "1", [`${prefix}currency`]: '"USD"' });
  await world.call("changesets/schedule", { id, schedule: { at_unix_ms: Date.now() + 86_400_000 } });
  defer(() => world.call("changesets/discard", { id }));
  const page = await open("/overview");
  await fill(page, { Filter: "GIFT-" });
  await link(card(page, "1 match"), "gift-wrap").click();
  await sees(row(page, "gift-wrap"), "Missing");
  await go(page, `/application?prefix=${prefix}prod/flags/`);
  await sees(row(page, "banner"), "Scheduled");
  await sees(row(page, "currency"), "EUR");
  assert.deepEqual(await page.locator("mark").allInnerTexts(), ["5.90", "4.90"]);
  assert.doesNotMatch(await page.content(), /hunter/);
  await inspect(page, "application-prefixes");
  await button(page, "Copy from staging").click();
  await sees(dialog(page), "gift-wrap is promoted");
});

test("the home page understands the usual layouts", { ...SLOW, only: "embedded", fresh: true }, async (task) => {
  const keys = `/test/prod/a /test/dev/a /teams/blog/staging/a /teams/blog/prod-eu/a /teams/blog/demo/a /cdn/eu/a /cdn/us/a
    /wiki/db/host /wiki/cache/host /wiki/live-chat/on /prod/mail/from /staging/mail/from`;
  for (const key of keys.split(/\s+/)) await task.world.put(key, "1");
  const page = await task.open("/overview");
  for (const [name, expected] of Object.entries({
    test: "dev prod",
    "teams/blog": "staging demo prod-eu",
    cdn: "eu us",
    wiki: "Value",
    "Top level": "staging prod",
  })) {
    await link(page.locator(".application-cards"), name).click();
    await page.locator(".matrix").waitFor();
    assert.equal((await columns(page)).join(" "), expected);
    await page.goBack();
  }
});

test("a promotion waits until it knows of temporary values", { ...SLOW, only: "embedded" }, async ({ world, prefix, open, allow }) => {
  await world.put(`${prefix}staging/limit`, "30");
  await world.put(`${prefix}prod/limit`, "20");
  const page = await open(`/compare?source=${prefix}staging&target=${prefix}prod`);
  await button(page, "Select all but deletions").click();
  allow(/status of 500/);
  const json = { error: "", code: 13, message: "The list has failed" };
  await page.route("**/changesets/list", (route) => route.fulfill({ status: 500, json }));
  await button(page, "Add to draft").click();
  await sees(page, "The list has failed");
  await page.unrouteAll();
  await button(page, "Add to draft").click();
  await button(dialog(page), "Save 1 change").waitFor();
});

test("500 variables in five environments are filtered and edited", {
  ...SLOW,
  only: "embedded",
  fresh: true,
}, async (task) => {
  const { set, address } = await prepare(task);
  const values = Object.fromEntries(Array.from({ length: 496 }, (_, at) => [`OPTION_${at}`, `value ${at}`]));
  for (const each of ["dev", "qa", "staging", "demo", "prod"]) await set(each, { ...values, OPTION_495: each });
  const page = await task.open(address);
  await sees(row(page, "OPTION_0"), "value 0");
  await sees(row(page, "VAT"), "0.19");
  assert.equal((await names(page)).length, 500);
  await button(page, "Different 2").click();
  await fill(page, { Filter: "option" });
  await gone(row(page, "APP_NAME"));
  await choose(page, "OPTION_495", "qa");
  let reads = 0;
  page.on("request", (request) => {
    if (request.url().endsWith("console/table")) reads += request.postDataJSON().flat().length;
  });
  await fill(page, { Value: "edited" });
  await task.inspect(page, "application-large");
  await save(page);
  await sees(cell(page, "OPTION_495", "qa"), "edited");
  assert.equal(reads, 5);
});
