import assert from "node:assert/strict";
import { answer, button, discard, editor, entry, link, MARKUP, sees } from "./controls";
import { base64, go, test } from "./harness";

test("browse, search, layers and a long list", async ({ world, prefix, open, inspect }) => {
  await world.put(`${prefix}base/database`, '{"host":"localhost\u202e","port":5432}');
  await world.put(`${prefix}base/currency`, '"EUR"');
  await world.put(`${prefix}prod/database`, '{"host":"DB2.internal"}');
  const page = await open(`/keys?prefix=${prefix}`, { user: "author" });
  await entry(page, "base/ 2 keys").waitFor();
  await world.put(prefix + MARKUP, MARKUP);
  await entry(page, `${MARKUP} ${MARKUP}`).waitFor();
  await inspect(page, "keys");

  await page.keyboard.press("/");
  await page.keyboard.type("db2.");
  await sees(page.locator("mark"), "DB2.");
  await inspect(page, "keys-search");
  await page.getByLabel("Match case").check();
  await sees(page, "Nothing contains “db2.”");
  await page.getByRole("searchbox").fill("<script>");
  await entry(page, prefix + MARKUP).click();
  await sees(editor(page), MARKUP);
  await page.goBack();
  await page.getByRole("searchbox").fill("localhost");
  await entry(page, "base/database").waitFor();
  await page.getByLabel("Look in").selectOption("Names");
  await sees(page, "Nothing contains “localhost”");

  await link(page, "Layers").click();
  await page.getByLabel("Prefixes").fill(`${prefix}prod/, ${prefix}base/`);
  await page.keyboard.press("Enter");
  await entry(page, `currency ${prefix}base/`).waitFor();
  await inspect(page, "layers");
  await entry(page, `database overrides ${prefix}base/ ${prefix}prod/`).click();
  await sees(page.locator(".card", { hasText: "Supplies the value" }), "DB2.internal");
  await sees(page, "localhost⟨U+202e⟩");
  await inspect(page, "key-layers");
  await go(page, `/keys?layers=${prefix}prod/,${prefix}`);
  await sees(page, "No layer may begin with another");

  const entries = Array.from({ length: 700 }, (_, at) => ({ key: base64(`${prefix}many/k${1000 + at}`) }));
  await world.call("history/apply", { entries });
  await go(page, `/keys?prefix=${prefix}many/`);
  await entry(page, "k1000").press("End");
  await sees(page, "700 entries");
  assert.ok((await page.getByRole("listitem").count()) < 100);
  await page.keyboard.press("End");
  await sees(page.locator("a:focus"), "k1699");
  await page.keyboard.press("Enter");
  await sees(page.locator("h1"), "K1699");
});

test("a prefix is rolled back as its preview shows", async ({ world, prefix, open, inspect }) => {
  await world.put(`${prefix}banner`, "1");
  await world.put(`${prefix}pool`, '{"min":1,"max":8}', { comment: "The good state" });
  await world.put(`${prefix}pool`, '{"min":1,"max":800}', { comment: MARKUP });
  const page = await open(`/keys?prefix=${prefix}`, { user: "author" });
  await link(page, "Undo changes").click();
  await entry(page, MARKUP).waitFor();
  await entry(page, "The good state").click();
  await sees(page.locator("del"), '"max": 800');
  await inspect(page, "rollback");
  await button(page, "Undo later changes…").click();

  // Somebody changes the key while the review is open.
  await world.put(`${prefix}pool`, '{"min":1,"max":80}');
  await sees(page.getByRole("dialog"), "has changed since the edit was made");
  assert.ok(await page.locator("dialog [type=submit]").isDisabled());
  await answer(page, "Cancel");
  await discard(page);

  await world.put(`${prefix}late`, "1");
  await sees(page, "changes 2 keys");
  await button(page, "Undo later changes…").click();
  await answer(page, "Save 2 changes");
  assert.equal(await world.get(`${prefix}pool`), '{"min":1,"max":8}');
  assert.equal(await world.get(`${prefix}late`), undefined);
});
