import assert from "node:assert/strict";
import { answer, button, cannotSave, discard, draftIsStored, editor, entry, fill, gone, link, MARKUP, openKey, resolve, review, save, sees, write } from "./controls";
import { base64, go, hold, test } from "./harness";

test("create, check, compare, blame, delete and restore", async ({ world, prefix, open, inspect, allow, defer }) => {
  const key = `${prefix}database`;
  const schema = base64('{"properties":{"port":{"type":"integer"}}}');
  await world.call("schemas/bind", { schema: { pattern: key, schema } });
  defer(() => world.call("schemas/unbind", { pattern: key }));
  const page = await open(`/keys?prefix=${prefix}`, { user: "author" });
  await sees(page, "No keys here");
  await button(page, "New key").click();
  await page.keyboard.type("database\n");

  await write(page, '{"port" 1}');
  await sees(page, "Line 1 is not JSON: colon expected");
  await cannotSave(page, "The value is not JSON");
  await write(page, '{"host":"db1","port":"high"}');
  await button(page, "Indent").click();
  await sees(page.locator(".cm-lintRange-error"), /^"high"$/);
  await inspect(page, "key");
  allow(/status of 400.*kv\/txn/);
  await button(page, "Save").click();
  await sees(page.getByRole("alert"), "schema of");
  assert.equal(await world.get(key), undefined);
  const first = '{"2":12345678901234567890123,"1":1.10,"port":5432}';
  await write(page, first);
  await sees(page, "Fits the schema");
  await fill(await review(page), { Reason: "é".repeat(513) });
  await button(page, "Save 1 change").click();
  await sees(page, "longer than 1024 bytes");
  await fill(page, { Reason: `${MARKUP} é` });
  await answer(page);
  assert.equal(await world.get(key), first);

  await world.put(key, first.replace("5432", "6000"), { comment: "Move the port" });
  await world.put(key, first.replace("5432", '6000,"tls":true'), { comment: "Encrypt" });
  await sees(editor(page), "tls");
  await link(page, "Who changed what").click();
  await sees(page.locator(".blame-line", { hasText: "6000" }), "Move the port");
  await sees(page.locator(".blame-line").first(), `${MARKUP} é`);
  await inspect(page, "key-blame");
  await link(page, "History").click();
  await sees(page.locator("ins"), "tls");
  await page.getByLabel("Compare with").selectOption({ index: 3 });
  await sees(page.locator("del"), "5432");
  await inspect(page, "key-history");

  await button(page, "Delete").click();
  await sees(await review(page), "tls");
  await inspect(page, "key-delete");
  await answer(page);
  assert.equal(await world.get(key), undefined);
  await entry(page, "Deleted").waitFor();
  await entry(page, MARKUP).click();
  await sees(page.locator("ins"), "5432");
  await button(page, "Undo later changes…").click();
  await answer(page);
  assert.equal(await world.get(key), first);
});

test("a save keeps concurrent changes, leases and odd bytes", async ({ world, prefix, open, inspect }) => {
  const key = `${prefix}limit`;
  await world.put(key, "1");
  const page = await open(`/key?key=${key}`, { user: "author" });
  await write(page, "2");
  await discard(page);
  await editor(page).press("Control+z");
  // The other write arrives after the click, so only the store can notice it.
  const send = await hold(page, "kv/txn", () => button(page, "Save").click(), "request_put");
  await world.put(key, "3");
  await send();
  await sees(page, "nothing was written");
  await sees(page, "changed this while you were editing");
  assert.equal(await world.get(key), "3");
  await inspect(page, "key-conflict");
  await resolve(page, "Keep my version");
  assert.equal(await world.get(key), "2");

  await button(page, "Delete").click();
  await world.put(key, "\ufeffa=1\r\nb=2\r\n");
  await cannotSave(page, "b=2");
  await button(page, "Keep it").click();
  await sees(editor(page), "b=2");
  await write(page, "c=é", ["Control+End"]);
  await save(page);
  assert.equal(await world.get(key), "\ufeffa=1\r\nb=2\r\nc=é");

  const odd = btoa(`${prefix}\xff\0&#%+`);
  const { ID } = await world.call("lease/grant", { TTL: 3600 });
  await world.call("kv/put", { key: odd, value: btoa("\0\xfe"), lease: ID });
  await go(page, `/keys?prefix=${prefix}`);
  await entry(page, "\\xff\\x00&#%+").click();
  await write(page, " 80", ["Control+End"]);
  await save(page);
  const [{ value, lease }] = (await world.call("kv/range", { key: odd })).kvs;
  assert.deepEqual([atob(value), lease], ["\0\xfe\x80", ID]);
  await world.call("lease/revoke", { ID });
});

test("edits of protected keys become one proposal", { slow: true }, async ({ world, prefix, open, defer }) => {
  const revision = await world.put(`${prefix}a`, "1");
  await world.put(`${prefix}b`, "1");
  await world.call("protection/set", { rule: { prefix: base64(prefix) } });
  defer(() => world.call("protection/remove", { prefix: base64(prefix) }));
  const page = await open(`/key?key=${prefix}a`, { user: "author" });
  async function proposed() {
    await page.waitForURL(/changes\?id=\d+$/);
    const id = page.url().split("=").pop();
    defer(() => world.call("changesets/discard", { id }));
    const differences: { key: string; proposed?: string }[] = (await world.call("changesets/get", { id })).change_set.differences;
    return differences.flatMap(({ key, proposed }) => [atob(key), proposed && atob(proposed)]);
  }
  await write(page, "22");
  await openKey(page, `${prefix}b`);
  await button(page, "Delete").click();
  await sees(page, "2 unsaved changes");

  await openKey(page, `${prefix}a`);
  await sees(editor(page), "22");
  await button(page, "Review and propose").click();
  await fill(page, { Reason: "Raise the limit" });
  await answer(page, "Propose 2 changes");
  assert.deepEqual(await proposed(), [`${prefix}a`, "22", `${prefix}b`, undefined]);
  assert.deepEqual([await world.get(`${prefix}a`), await world.get(`${prefix}b`)], ["1", "1"]);

  await go(page, `/keys?prefix=${prefix}&view=rollback&revision=${revision}`);
  await button(page, "Undo later changes…").click();
  await answer(page, "Propose 1 change");
  assert.deepEqual(await proposed(), [`${prefix}b`, undefined]);
});

test("a slow write loses neither a later edit nor its error", { slow: true }, async ({ world, prefix, open }) => {
  const key = `${prefix}limit`;
  const page = await open(`/key?key=${key}`);
  await write(page, "11");
  const sendSave = await hold(page, "kv/txn", () => button(page, "Save").click(), "request_put");
  await link(page, "History").click();
  await sees(page, "No history");
  await link(page, "Value").click();
  await write(page, "22");
  await sees(editor(page), "22");
  await sendSave();

  await button(page, "Review both changes").click();
  await button(page, "Keep my version").click();
  const sendAgain = await hold(page, "kv/txn", () => button(page, "Save 1 change").click(), "request_put");
  await world.put(key, "33");
  await page.keyboard.press("Escape");
  await page.keyboard.press("Escape");
  await sendAgain();
  await sees(page.getByRole("dialog"), "nothing was written");
  await page.keyboard.press("Escape");
  await gone(page.locator("dialog"));
  assert.equal(await editor(page).innerText(), "22");
});

test("a document of 1 MB is edited, compared and blamed", { slow: true }, async ({ world, prefix, open }) => {
  const key = `${prefix}catalogue`;
  const value = JSON.stringify(Array.from({ length: 30_000 }, (_, id) => ({ id, name: `article ${id}` })));
  assert.ok(value.length > 1_000_000);
  await world.put(key, value);
  const page = await open(`/key?key=${key}`);
  await write(page, "1.", ["Control+Home", "ArrowRight"]);
  await page.keyboard.type("10,");
  await draftIsStored(page);
  await page.reload();
  await fill(await review(page), { Reason: "Add a number" });
  await answer(page);
  assert.ok((await world.get(key)) === `[1.10,${value.slice(1)}`);
  await link(page, "History").click();
  await sees(page.locator("ins"), "1.10");
  await link(page, "Who changed what").click();
  await sees(page.locator(".blame-line", { hasText: "1.10" }), "Add a number");
});

test("a variable leads to its application", { only: "embedded", slow: true }, async ({ world, prefix, open }) => {
  await world.cfgctl("env", "create", `${prefix}prod/`);
  await world.cfgctl("env", "set", `${prefix}prod/`, "PER_PAGE=30");
  const page = await open(`/key?key=${prefix}prod/env/PER_PAGE`);
  await link(page, "Open it in its application").click();
  await sees(page.getByRole("table"), "PER_PAGE");
});

test("each line of a text has its own last change", { only: "embedded", slow: true }, async ({ world, prefix, open }) => {
  await world.put(`${prefix}robots`, "one\ntwo", { comment: "Create" });
  await world.put(`${prefix}robots`, "one\nnew\ntwo", { comment: "Insert" });
  const page = await open(`/key?key=${prefix}robots`);
  await link(page, "Who changed what").click();
  await sees(page.locator(".blame-line").nth(2), "two");
  assert.deepEqual(await page.locator(".blame-origin a").allInnerTexts(), ["Create", "Insert", "Create"]);
});
