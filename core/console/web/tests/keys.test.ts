import assert from "node:assert/strict";
import { base64, go, test } from "./harness";
import { button, confirm, editor, HTML, link, shows } from "./key-page";

test("browse, search, layers and a long list", async ({ world, prefix, open, inspect }) => {
  await world.put(`${prefix}base/database`, '{"host":"localhost\u202e","port":5432}');
  await world.put(`${prefix}base/currency`, '"EUR"');
  await world.put(`${prefix}prod/database`, '{"host":"DB2.internal"}');
  const page = await open(`/keys?prefix=${prefix}`, { user: "author" });
  await link(page, "base/ 2 keys").waitFor();
  await world.put(prefix + HTML, HTML);
  await link(page, `${HTML} ${HTML}`).waitFor();
  await inspect(page, "keys");

  await page.keyboard.press("/");
  await page.keyboard.type("db2.");
  await shows(page.locator("mark"), "DB2.");
  await inspect(page, "keys-search");
  await page.getByLabel("Match case").check();
  await shows(page, "Nothing contains “db2.”");
  await page.getByRole("searchbox").fill("<script>");
  await link(page, prefix + HTML).click();
  await shows(editor(page), HTML);
  await page.goBack();
  await page.getByRole("searchbox").fill("localhost");
  await link(page, "base/database").waitFor();
  await page.getByLabel("Look in").selectOption("Names");
  await shows(page, "Nothing contains “localhost”");

  await link(page, "Layers").click();
  await page.getByLabel("Prefixes").fill(`${prefix}prod/, ${prefix}base/`);
  await page.keyboard.press("Enter");
  await link(page, `currency ${prefix}base/`).waitFor();
  await inspect(page, "layers");
  await link(page, `database overrides ${prefix}base/ ${prefix}prod/`).click();
  await shows(page.locator(".card", { hasText: "Supplies the value" }), "DB2.internal");
  await shows(page, "localhost⟨U+202e⟩");
  await inspect(page, "key-layers");
  await go(page, `/keys?layers=${prefix}prod/,${prefix}`);
  await shows(page, "No layer may begin with another");

  const entries = Array.from({ length: 700 }, (_, at) => ({ key: base64(`${prefix}many/k${1000 + at}`) }));
  await world.call("history/apply", { entries });
  await go(page, `/keys?prefix=${prefix}many/`);
  await link(page, "k1000").press("End");
  await shows(page, "700 entries");
  assert.ok((await page.getByRole("listitem").count()) < 100);
  await page.keyboard.press("End");
  await shows(page.locator("a:focus"), "k1699");
  await page.keyboard.press("Enter");
  await shows(page.locator("h1"), "many/k1699");
});

test("a prefix is rolled back as its preview shows", async ({ world, prefix, open, inspect }) => {
  await world.put(`${prefix}banner`, "1");
  await world.put(`${prefix}pool`, '{"min":1,"max":8}', { comment: "The good state" });
  await world.put(`${prefix}pool`, '{"min":1,"max":800}', { comment: HTML });
  const page = await open(`/keys?prefix=${prefix}`, { user: "author" });
  await link(page, "Roll back").click();
  await link(page, HTML).waitFor();
  await link(page, "The good state").click();
  await shows(page.locator("del"), '"max": 800');
  await inspect(page, "rollback");
  await button(page, "Roll back…").click();

  await world.put(`${prefix}late`, "1");
  const { ID } = await world.call("lease/grant", { TTL: 3600 });
  await world.call("kv/put", { key: base64(`${prefix}banner`), value: base64("2"), lease: ID });
  await button(page, "Roll back").click();
  await shows(page, "changed since the preview");
  assert.equal(await world.get(`${prefix}late`), "1");
  await confirm(page, "Cancel");
  await shows(page, "changes 3 keys");
  await button(page, "Roll back…").click();
  await shows(page, "1 key with a lease will no longer expire");
  await page.getByLabel("Roll back anyway").check();
  await confirm(page, "Roll back");
  assert.equal(await world.get(`${prefix}pool`), '{"min":1,"max":8}');
  assert.equal(await world.get(`${prefix}late`), undefined);
  await world.call("lease/revoke", { ID });
});
