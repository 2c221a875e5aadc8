import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { answer, bar, button, field, fill, gone, insist, perform, row, save, sees, storage } from "./controls";
import { base64, go, hold, passwordOf, temporaryDirectory, test, until } from "./harness";
import { Shop } from "./shop";
import { cell, cellEditor, choose, dialog, edit, paste, receipt, tick } from "./table";

const TEAM = { only: "cluster" } as const;
const SLOW = { ...TEAM, slow: true };
const LOGIN = ["DB_USERNAME", "DB_PASSWORD"];

/** Whatever enters the browser's storage from now on stays there. */
const keepStorage = (page: Page) =>
  page.evaluate(() => {
    const { setItem } = Storage.prototype;
    Storage.prototype.setItem = function (name, value) {
      setItem.call(this, `${name} ${this.length}`, value);
    };
  });

test("a protected login changes with seven clicks, and is undone as a whole", SLOW, async (task) => {
  const shop = await Shop.create(task);
  await shop.protect();
  const { php } = await shop.addHost("prod");
  const [editor, approver] = [await shop.invite("editor"), await shop.invite("approver")];
  await keepStorage(editor);

  await cell(editor, "DB_USERNAME", "prod").click();
  await editor.keyboard.type("shop2");
  await cell(editor, "DB_PASSWORD", "prod").click();
  await editor.keyboard.type("hunter-new");
  await sees(editor, "You may not reveal this secret");
  await task.inspect(editor, "draft-cell");
  await button(editor, "Review and propose").click();
  await sees(dialog(editor), "shop2");
  await task.inspect(editor, "draft-review");
  assert.doesNotMatch((await editor.content()) + (await storage(editor)), /hunter/);
  await answer(editor, "Propose 2 changes");
  assert.equal(await php(...LOGIN), "shop1:hunter-prod");
  await row(approver, "DB_PASSWORD").first().getByRole("link").click();
  await button(approver, "Approve").click();
  await answer(approver, "Approve and publish");

  await sees(approver, "Live on 1 of 1 host");
  assert.equal(await php(...LOGIN), "shop2:hunter-new");
  assert.equal(await shop.countRevisions(...LOGIN.map((name) => `prod/env/${name}`)), 1);

  await sees(receipt(editor), "Published 2 changes");
  await sees(receipt(editor), "Live on 1 of 1 host");

  const first = new URL(approver.url()).hash.slice(1);
  await go(editor, `/activity?prefix=${task.prefix}`);
  await button(editor.locator(".feed-entry", { hasText: "approved by" }), "Undo the change of DB_USERNAME").click();
  await answer(editor, "Propose");
  await editor.waitForURL(/changes\?id/);
  await go(approver, new URL(editor.url()).hash.slice(1));
  await button(approver, "Approve").click();
  await answer(approver, "Approve and publish");
  await sees(approver, "Live on 1 of 1 host");
  assert.equal(await php(...LOGIN), "shop1:hunter-prod");
  await go(approver, first);
  await sees(approver, "Changed again since");
});

// The stopped agents of other tests may read every flag, so a shared cluster would count them among the hosts.
test("variables, a flag and a setting make one revision in each environment, and one undo", { ...TEAM, fresh: true }, async (task) => {
  const { world, prefix } = task;
  const shop = await Shop.create(task);
  await world.cfgctl("flag", "init", `${prefix}prod/flags/pay`, "--on");
  await world.put(`${prefix}prod/shipping`, '{"fee":4.90,"password":"hunter2-Xk29"}');
  const { php } = await shop.addHost("prod");
  const page = await shop.invite("editor");
  await keepStorage(page);
  await cell(page, "shipping", "prod").click();
  await fill(page, { Fee: "5.90" });
  await task.inspect(page, "draft-setting");
  await paste(page, `# New login\nDB_USERNAME=shop2\nexport DB_PASSWORD='hunter \${new}#'\nREADER="\${DB_USERNAME}_ro"`, "staging", "prod");
  await choose(page, "MAIL_HOST", "prod", "Delete");
  await page.getByRole("switch").click();
  await sees(bar(page), "9 unsaved changes");
  assert.doesNotMatch(await page.content(), /hunter/);
  await perform(page, "Review");
  await sees(receipt(page), "Live on 1 of 1 host");
  await task.inspect(page, "draft-saved");
  const names = [...LOGIN, "READER", "MAIL_HOST"];
  assert.equal(await php(...names), `shop2:hunter \${new}#:shop2_ro:`);
  assert.equal(await shop.countRevisions("prod/env/DB_PASSWORD", "prod/env/READER", "prod/flags/pay", "prod/shipping"), 1);
  assert.equal(await shop.countRevisions("staging/env/DB_PASSWORD", "staging/env/READER"), 1);

  await perform(page, "Undo");
  await until(async () => assert.equal(await php(...names), "shop1:hunter-prod::old.test"));
  assert.equal(await shop.countRevisions("prod/env/DB_PASSWORD", "prod/env/MAIL_HOST", "prod/flags/pay", "prod/shipping"), 1);
  assert.match(String(await world.get(`${prefix}prod/shipping`)), /4\.90.*hunter2/);
  assert.equal(await world.get(`${prefix}staging/env/READER`), undefined);
  assert.doesNotMatch(await storage(page), /hunter/);
});

test("the keyboard finds, edits, saves and proposes", TEAM, async (task) => {
  const { world, prefix } = task;
  const shop = await Shop.create(task);
  await shop.protect();
  const page = await shop.invite("editor");
  async function press(...keys: string[]) {
    for (const key of keys) await page.keyboard.press(key);
  }
  await cell(page, "MAIL_HOST", "prod").waitFor();
  await press("/", "d", "b", "Enter", "ArrowRight", "Enter", "x", "Escape");
  await sees(page.locator(".matrix-value:focus"), "DB_PASSWORD in prod");
  await gone(bar(page));
  await press("ArrowDown", "ArrowLeft", "Enter", "a", "/", "b", "Tab", "Tab", "Space", "Control+s");
  await button(page, "Save 1 and propose 1").press("Enter");
  await sees(receipt(page), `Proposed 1 change in ${shop.name}/prod`);
  assert.equal(await world.get(`${prefix}staging/env/DB_USERNAME`), '"a/b"');
  assert.equal(await world.get(`${prefix}prod/env/DB_USERNAME`), '"shop1"');
  const id = (await receipt(page).getByRole("link").innerText()).split(" ").at(-1);
  const state = async () => (await world.call("changesets/get", { id })).change_set.state ?? "OPEN";

  task.allow(/status of 400.*environments\/write/);
  await button(page, "Undo").click();
  const send = await hold(page, "environments/write", () => button(dialog(page), "Undo").click(), "base_revision");
  await shop.set("staging", { DB_USERNAME: "theirs" });
  await send();
  await sees(dialog(page).getByRole("alert"), "DB_USERNAME has changed");
  assert.equal(await state(), "OPEN");
  await button(page, "Keep my version").click();
  await answer(page);
  assert.equal(await state(), "DISCARDED");
});

test("pasted lines are edits, which the next deployment keeps", SLOW, async (task) => {
  const { world } = task;
  const shop = await Shop.create(task);
  const [name, directory] = [`${shop.name}/qa`, temporaryDirectory()];
  writeFileSync(`${directory}/.env`, "DB_USERNAME=shop1\nDB_PASSWORD=hunter-old\nMAIL_HOST=old.test\nNODE=web1\n");
  await world.cfgctl("env", "import", name, directory, "--except=NODE");
  const { php } = await shop.addHost("qa");
  const page = await shop.invite("editor");
  await page.context().grantPermissions(["clipboard-write"]);
  await page.evaluate(() => navigator.clipboard.writeText("MAIL_HOST=new.test"));
  await cell(page, "MAIL_HOST", "qa").press("Control+v");
  await tick(dialog(page), "qa");
  await task.inspect(page, "draft-paste");
  await answer(page);
  await save(page);
  const lines = `NODE=web1\nQUEUE=jobs-\${NODE}`;
  await paste(page, lines, "qa");
  await button(bar(page), "Save").click();
  await sees(dialog(page), "an import has left out NODE");
  assert.doesNotMatch(await dialog(page).innerText(), /left out QUEUE/);
  await answer(page, "Cancel");
  await perform(page, "Discard the draft");
  await go(page, `/start?application=${shop.name}&environment=qa`);
  await fill(page, { "Paste your .env file": lines });
  await button(page, "Continue").click();
  await sees(page, "an import has left out NODE");
  await button(page, "Back").click();
  await fill(page, { "Paste your .env file": "DB_USERNAME=shop2\nDB_PASSWORD=hunter-new" });
  await button(page, "Continue").click();
  await sees(page, "These lines replace DB_PASSWORD, DB_USERNAME");
  await button(page, "Import 2 variables").click();
  await sees(page, "Imported 2 variables");
  await world.cfgctl("env", "import", name, directory);
  await page.reload();
  await sees(page, "Live on 1 of 1 host");
  assert.equal(await php(...LOGIN, "MAIL_HOST"), "shop2:hunter-new:new.test");
});

test("mistakes stop a save, and a late save overwrites nothing", SLOW, async (task) => {
  const { world, prefix } = task;
  task.allow(/status of 4\d\d.*(environments\/write|console\/variables)/);
  const shop = await Shop.create(task);
  await shop.set("prod", { SENDER: `\${MAIL_HOST} team`, VAT: "0.19" });
  const page = await shop.invite("editor");
  await button(page, "Paste variables").click();
  await tick(dialog(page), "prod");
  for (const [Lines, error] of Object.entries({ 'A=1\nB="open': /line 2/i, "A=1\nA=2": /two lines/, "# Nothing": /no line/ })) {
    await fill(page, { Lines });
    await button(page, "Add to draft").click();
    await sees(page.getByRole("alert"), error);
  }
  await fill(page, { Lines: "LD_PRELOAD=1" });
  await answer(page);
  await button(page, "Save").click();
  await sees(page.getByRole("alert"), "LD_PRELOAD");
  await answer(page, `Leave out LD_PRELOAD in ${shop.name}/prod`);

  await edit(page, "SENDER", "prod", "${MAIL_HOST team");
  await button(page, "Save").click();
  await sees(page.getByRole("alert"), "SENDER");
  await answer(page, "Cancel");
  await choose(page, "SENDER", "prod", "Discard");

  await edit(page, "DB_PASSWORD", "prod", '"hunter-new"');
  await edit(page, "VAT", "prod", "0,07");
  await button(page, "Save").click();
  await sees(dialog(page), "the quotes around the value of DB_PASSWORD");
  await sees(dialog(page), "VAT changes from a number");
  await task.inspect(page, "draft-warnings");
  await insist(page);
  const password = await world.get(`${prefix}prod/env/DB_PASSWORD`);
  await gone(dialog(page).locator("[type=submit]:disabled"));
  const send = await hold(page, "environments/write", () => button(page, "Save 2 changes").click(), "base_revision");
  await shop.set("prod", { VAT: "0.16" });
  await send();
  await sees(page.getByRole("alert"), "VAT has changed");
  assert.equal(await world.get(`${prefix}prod/env/DB_PASSWORD`), password);
  await button(page, "Keep my version").click();
  await answer(page);
  assert.equal(await world.get(`${prefix}prod/env/VAT`), '"0,07"');
});

test("an environment that fails keeps its edits", SLOW, async (task) => {
  task.allow(/status of 400.*environments\/write/);
  const shop = await Shop.create(task);
  const page = await shop.invite("editor");
  await choose(page, "MAIL_HOST", "prod");
  await field(page, "Value").fill("new.test");
  await tick(cellEditor(page), "staging");
  const send = await hold(page, "environments/write", () => button(page, "Save").click(), "base_revision");
  await shop.set("prod", { MAIL_HOST: "theirs.test" });
  await send();
  await sees(receipt(page), `Saved 1 change in ${shop.name}/staging`);
  await sees(bar(page), "1 unsaved change");
  await sees(bar(page).getByRole("alert"), `has changed in ${shop.name}/prod`);
  await button(bar(page), "Review").click();
  await button(page, "Keep my version").click();
  await answer(page);
  await perform(page, "Undo");
  await sees(receipt(page), `Undid 1 change in ${shop.name}/staging`);
  const stored = await Promise.all(["staging", "prod"].map((each) => task.world.get(`${task.prefix}${each}/env/MAIL_HOST`)));
  assert.deepEqual(stored, ['"old.test"', '"theirs.test"']);
});

test("a secret of a discarded proposal with a flag stays one in the next proposal", TEAM, async (task) => {
  const { world, prefix } = task;
  const shop = await Shop.create(task);
  const { change_set: id } = await world.call("environments/write", {
    environment: `${shop.name}/prod`,
    variables: [{ name: "PARTNER", template: "acme", secrecy: "SECRET" }],
    other_keys: [{ key: base64(`${prefix}prod/flags/pay`), value: base64("true") }],
    proposal: "Both",
  });
  await world.call("changesets/discard", { id });
  const variables = [{ name: "PARTNER", template: "acme inc" }];
  const corrected = await world.call("environments/write", { environment: `${shop.name}/prod`, variables, proposal: "Corrected" });
  await world.call("changesets/publish", { id: corrected.change_set });
  assert.doesNotMatch((await world.get(`${prefix}prod/env/PARTNER`)) ?? "acme inc", /acme inc/);
});

test("a name that the draft encrypts is a secret in each environment", SLOW, async (task) => {
  const page = await (await Shop.create(task)).invite("editor");
  await paste(page, "PARTNER=first", "prod");
  await choose(page, "PARTNER", "prod");
  await field(page, "Encrypt").selectOption("SECRET");
  await button(page, "Done").click();
  await paste(page, "PARTNER='acme inc'", "staging", "prod");
  await perform(page, "Review");
  for (const each of ["staging", "prod"]) assert.doesNotMatch((await task.world.get(`${task.prefix}${each}/env/PARTNER`)) ?? "acme inc", /acme inc/);
});

test("a corrected value reaches the environments that were ticked for it", SLOW, async (task) => {
  const page = await (await Shop.create(task)).invite("editor");
  await choose(page, "MAIL_HOST", "staging");
  await field(page, "Value").fill("typo.test");
  await tick(cellEditor(page), "prod");
  await button(page, "Done").click();
  await edit(page, "MAIL_HOST", "staging", "new.test");
  await choose(page, "MAIL_HOST", "staging");
  await field(cellEditor(page), "prod").uncheck();
  await sees(bar(page), "1 unsaved change");
  await page.keyboard.press("Escape");
  await save(page);
  assert.equal(await task.world.get(`${task.prefix}prod/env/MAIL_HOST`), '"new.test"');
});

test("the keys beside the variables of a write get the checks of a put", TEAM, async (task) => {
  const { world, prefix, defer } = task;
  const shop = await Shop.create(task);
  const put = (path: string, value = "1") => ({ key: base64(prefix + path), value: base64(value) });
  const write = (more: object, user = "author") =>
    world.call("environments/write", { environment: `${shop.name}/prod`, variables: [{ name: "NEW", template: "1" }], ...more }, { user });
  await shop.set("prod/eu", { A: "1" });
  await world.cfgctl("put", `${prefix}prod/worker`, "1", "--ttl=3600");
  await world.cfgctl("protect", "set", `${prefix}prod/flags/`, "--approvals=0");
  defer(() => world.cfgctl("protect", "remove", `${prefix}prod/flags/`));
  await world.call("schemas/bind", { schema: { pattern: `${prefix}prod/port`, schema: base64('{"type":"integer"}') } });
  defer(() => world.call("schemas/unbind", { pattern: `${prefix}prod/port` }));
  const refused: [object, RegExp][] = [
    [put("staging/limit"), /does not belong/],
    [put("prod/eu/env/A", '"2"'), /does not belong/],
    [put("prod/env/NEW", '"2"'), /twice/],
    [put("prod/env/DB_PASSWORD", '"plain"'), /DB_PASSWORD/],
    [put("prod/env/LD_PRELOAD", '"a"'), /LD_PRELOAD/],
    [{ key: base64(`${prefix}prod/env/`) }, /400/],
    [put("prod/us/env/", await world.get(`${prefix}prod/env/`)), /declare/],
    [put("prod/worker", "2"), /lease/],
    [put("prod/flags/pay"), /only through a change set/],
    [put("prod/port", '"high"'), /schema/],
  ];
  for (const [key, error] of refused) await assert.rejects(write({ other_keys: [key] }), error);
  await assert.rejects(write({ other_keys: [{ key: base64("/_cfgstore/protect/a") }] }, "root"), /does not belong/);
  await assert.rejects(write({ other_keys: Array.from({ length: 2001 }, (_, at) => put(`prod/${at}`)) }), /at most 2000/);
  await assert.rejects(write({ bases: [{ key: base64(`${prefix}prod/worker`) }] }), /has changed/);
  await assert.rejects(write({ bases: [{ key: base64("/payroll") }] }), { status: 403 });
  assert.equal(await world.get(`${prefix}prod/env/NEW`), undefined);

  const { change_set: id } = await write({ other_keys: [put("prod/flags/pay")], proposal: "Both" });
  await world.call("changesets/publish", { id });
  assert.equal(await shop.countRevisions("prod/env/NEW", "prod/flags/pay"), 1);
});

test("the audit log names the keys beside the variables of a write", TEAM, async (task) => {
  const { world, prefix } = task;
  const environment = `${(await Shop.create(task)).name}/prod`;
  const other_keys = [{ key: base64(`${prefix}prod/flags/pay`), value: base64("true") }];
  await world.call("environments/write", { environment, variables: [{ name: "NEW", template: "1" }], other_keys });
  await world.server.printed(new RegExp(`audit: .*variables \\(1\\) NEW, keys \\(1\\) ${prefix}prod/flags/pay"`));
});

test("whoever may write only variables cannot write a flag beside them", TEAM, async (task) => {
  const { world, prefix, defer } = task;
  const environment = `${(await Shop.create(task)).name}/prod`;
  const user = "variables-only";
  await world.call("auth/role/add", { name: user });
  defer(() => world.call("auth/role/delete", { role: user }));
  for (const [permType, folder] of [["READ", "prod"], ["READWRITE", "prod/env"]]) {
    await world.call("auth/role/grant", { name: user, perm: { permType, key: base64(`${prefix}${folder}/`), range_end: base64(`${prefix}${folder}0`) } });
  }
  await world.call("auth/user/add", { name: user, password: passwordOf(user) });
  defer(() => world.call("auth/user/delete", { name: user }));
  await world.call("auth/user/grant", { user, role: user });
  const [flag, variable] = [`${prefix}prod/flags/pay`, `${prefix}prod/env/NEW`];
  await world.put(flag, "false");
  const write = (more: object) => world.call("environments/write", { environment, variables: [{ name: "NEW", template: "1" }], ...more }, { user });
  for (const value of [base64("true"), undefined]) {
    for (const proposal of ["", "Both"]) await assert.rejects(write({ other_keys: [{ key: base64(flag), value }], proposal }), { status: 403 });
  }
  assert.deepEqual([await world.get(flag), await world.get(variable)], ["false", undefined]);
  await write({});
  assert.equal(await world.get(variable), '"1"');
});

test("the end of a long table is in reach of a new variable and the keyboard", SLOW, async (task) => {
  const shop = await Shop.create(task);
  await shop.set("prod", Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`OPTION_${100 + at}`, "1"])));
  const page = await shop.invite("editor");
  await fill(page, { Filter: "ZONE" });
  await sees(page, "Nothing matches");
  await paste(page, "ZONE=eu", "prod");
  const isInSight = (element: Element) => element.getBoundingClientRect().top > 0 && element.getBoundingClientRect().bottom < innerHeight;
  await until(() => cell(page, "ZONE", "prod").and(page.locator(":focus")).evaluate(isInSight));
  for (const key of ["ArrowUp", "Enter"]) await page.keyboard.press(key);
  await fill(page, { Value: "2" });
  await save(page);
  assert.equal(await task.world.get(`${task.prefix}prod/env/OPTION_399`), '"2"');
});

test("Save takes a setting that is still being edited, and is in sight", SLOW, async (task) => {
  const shop = await Shop.create(task);
  const limits = Object.fromEntries(Array.from({ length: 20 }, (_, at) => [`limit${at}`, at]));
  await task.world.put(`${task.prefix}prod/shipping`, JSON.stringify({ fee: 4.9, ...limits }));
  const page = await shop.invite("editor");
  await edit(page, "MAIL_HOST", "prod", "new.test");
  await cell(page, "shipping", "prod").click();
  await fill(page, { Fee: "5.9" });
  await sees(bar(page), "2 unsaved changes");
  for (const width of [390, 1440]) {
    await page.setViewportSize({ width, height: 844 });
    await field(page, "Fee").evaluate((input) => input.scrollIntoView({ block: "center" }));
    const isOnTop = await button(bar(page), "Save").evaluate((element) => {
      const { x, y } = element.getBoundingClientRect();
      return element.contains(document.elementFromPoint(x + 10, y + 10));
    });
    assert.ok(isOnTop, `at ${width} pixels`);
  }
  await task.inspect(page, "draft-unfinished");
  await save(page);
  assert.equal(await task.world.get(`${task.prefix}prod/shipping`), JSON.stringify({ fee: 5.9, ...limits }));
  assert.equal(await shop.countRevisions("prod/env/MAIL_HOST", "prod/shipping"), 1);
});
