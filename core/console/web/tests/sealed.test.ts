import assert from "node:assert/strict";
import { answer, button, discard, editor, entry, link, openKey, review, sees, storage, write } from "./controls";
import { base64, go, temporaryDirectory, test } from "./harness";

test("a secret stays between the page and the keyring", async ({ world, prefix, open, inspect, defer }) => {
  const key = `${prefix}password`;
  const keyring = `--keyring=${temporaryDirectory()}/keys.json`;
  const revision = await world.put(key, '"public"', { comment: "Before sealing" });
  await world.cfgctl(keyring, "keys", "new", "--pattern", `${prefix}*`);
  await world.cfgctl(keyring, "put", key, '"hunter2"');
  // With a schema, the editor would have a reason to send the text to the store.
  await world.call("schemas/bind", { schema: { pattern: `${prefix}*`, schema: base64("{}") } });
  defer(() => world.call("schemas/unbind", { pattern: `${prefix}*` }));

  const without = await open(`/key?key=${key}`);
  await sees(without, "This console has no keyring");
  assert.equal(await editor(without).count(), 0);
  await link(without, "History").click();
  await entry(without, "Before sealing").click();
  await button(without, "Undo later changes…").click();
  await sees(without, "would replace an encrypted value with plain text");
  assert.ok(await without.locator("dialog [type=submit]").isDisabled());
  await answer(without, "Cancel");
  await discard(without);
  await go(without, `/keys?prefix=${prefix}&view=rollback&revision=${revision}`);
  await button(without, "Undo later changes…").click();
  await sees(without.getByRole("dialog"), "would replace an encrypted value with plain text");
  assert.ok(await without.locator("dialog [type=submit]").isDisabled());
  await without.close();

  const ui = world.ui([keyring]);
  defer(() => ui.kill());
  const page = await open(`/key?key=${key}`, { address: await ui.address() });
  const sent: string[] = [];
  page.on("request", (request) => {
    const values = request.url().includes("/v3/") && request.postData()?.match(/(?<="value":")[^"]*/g);
    if (values) sent.push(...values.map(atob));
  });
  await sees(page, "cfgctl decrypts this value");
  await inspect(page, "key-sealed");
  await button(page, "Reveal").click();
  await sees(editor(page), "hunter2");
  for (const name of [key, `${prefix}new`]) {
    await openKey(page, name);
    await write(page, '"hunter3"');
    assert.doesNotMatch(await storage(page), /hunter/);
    await sees(await review(page), "<sealed>");
    assert.doesNotMatch(await storage(page), /hunter/);
    await answer(page);
    assert.match(await world.cfgctl(keyring, "get", name), /hunter3/);
  }
  await go(page, `/keys?prefix=${prefix}&view=rollback&revision=${revision}`);
  await button(page, "Undo later changes…").click();
  await sees(page.getByRole("dialog"), "<sealed>");
  await answer(page, "Cancel");
  await discard(page);
  await go(page, `/key?key=${key}&tab=history&revision=${revision}`);
  await button(page, "Undo later changes…").click();
  await answer(page);
  assert.match(await world.cfgctl(keyring, "get", key), /public/);
  assert.ok(sent.length >= 3);
  for (const value of sent) assert.match(value, /^\{"\$sealed"/);
});
