import assert from "node:assert/strict";
import { propose } from "./change-sets";
import { answer, button, card, discard, fill, gone, insist, link, MARKUP, more, openKey, perform, review, sees, write } from "./controls";
import { base64, go, test, type World } from "./harness";

const PHONE = { width: 375, height: 700 };
const day = (ahead: number) => new Date(Date.now() + ahead * 86_400_000).toISOString().slice(0, 10);

async function read(world: World, key: string) {
  return JSON.parse(atob((await world.call("kv/range", { key: base64(key) })).kvs[0].value));
}

test("a weekend sale is scheduled, approved once, and ended early", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix, open, inspect, allow, defer } = task;
  const key = `${prefix}shipping`;
  await world.put(key, '{"fee":5,"express":9}');
  await world.call("protection/set", { rule: { prefix: base64(prefix), approvals: 1, role: "leads" } });
  defer(() => world.call("protection/remove", { prefix: base64(prefix) }));
  const id = await propose(world, `Free shipping ${MARKUP}`, { [key]: '{"fee":0,"express":9}' });

  const author = await open(`/changes?id=${id}`, { user: "author" });
  await author.setViewportSize(PHONE);
  await button(author, "Schedule").press("Enter");
  await fill(author, { Start: `${day(3)}T00:00`, "End (optional)": `${day(2)}T00:00` });
  await sees(author, "The end must be after the start.");
  await fill(author, { "End (optional)": `${day(5)}T00:00` });
  await sees(author, "It needs approval before the start");
  await inspect(author, "sale-dialog");
  await author.keyboard.press("Enter");
  await gone(author.locator("dialog"));
  await sees(author, /It will start on .* 00:00 UTC and end on .* 00:00 UTC\./);

  // The author moves the end while the reviewer's dialog is open.
  const lead = await open(`/changes?id=${id}`, { user: "lead" });
  await button(lead, "Approve").press("Enter");
  await sees(lead, /You also approve that it starts on .* and ends on .* 00:00 UTC\./);
  await inspect(lead, "sale-approval");
  const { period } = (await world.call("changesets/get", { id })).change_set;
  period.end_unix_ms = Number(period.end_unix_ms) + 3_600_000;
  await world.call("changesets/setperiod", { id, period }, { user: "author" });
  allow(/status of 400/);
  await lead.keyboard.press("Enter");
  await sees(lead, "is not the one that you saw");
  await lead.keyboard.press("Escape");
  await sees(lead, /and end on .* 01:00 UTC\./);
  await button(lead, "Approve").press("Enter");
  await answer(lead);
  await sees(author, "1 of 1 approval");
  await inspect(author, "sale");
  await more(await open(`/changes?id=${id}`, { user: "root" }), "Publish in an emergency");

  await world.call("changesets/publish", { id, emergency_reason: "The weekend is here" });
  await openKey(author, key);
  await sees(author, "is scheduled to restore");
  await write(author, '{"fee":1,"express":9}');
  await sees(await review(author), "is scheduled to restore");
  await answer(author, "Cancel");
  await discard(author);
  await go(author, "/changes?state=scheduled");
  await link(author, `Free shipping ${MARKUP}`).press("Enter");
  await button(author, "End now").press("Enter");
  await sees(author, `End proposal ${id} now?`);
  await gone(button(author, "More"));
  await answer(author, "Propose");
  await sees(author, `This undoes proposal ${id}.`);
  assert.deepEqual(await read(world, key), { fee: 0, express: 9 });
  const revert = { id: Number(/id=(\d+)/.exec(author.url())?.[1]) };
  await world.call("changesets/review", { ...revert, verdict: "APPROVE" }, { user: "lead" });
  await world.call("changesets/publish", revert, { user: "author" });
  await sees(lead, `Proposal ${revert.id} undid it.`);
  assert.deepEqual(await read(world, key), { fee: 5, express: 9 });
});

test("a proposal from the time of a sale does not bring the sale back", { only: "cluster" }, async (task) => {
  const { world, prefix, open, inspect, defer } = task;
  const key = `${prefix}shipping`;
  await world.put(key, '{"fee":5.90,"zone":"AT"}');
  const schema = base64('{"properties":{"fee":{"title":"Shipping fee"}}}');
  await world.call("schemas/bind", { schema: { pattern: key, schema } });
  defer(() => world.call("schemas/unbind", { pattern: key }));
  const sale = await propose(world, "Free for a day", { [key]: '{"fee":0,"zone":"AT"}' });
  const period = { start_unix_ms: Date.now() + 3_600_000, end_unix_ms: Date.now() + 86_400_000 };
  await world.call("changesets/setperiod", { id: sale, period }, { user: "author" });
  await world.call("changesets/publish", { id: sale });
  const id = await propose(world, "Another zone", { [key]: '{"fee":0,"zone":"CH"}' });

  const page = await open("/overview", { user: "author", forms: true });
  await page.setViewportSize(PHONE);
  await sees(card(page, "Scheduled"), "It ends on");
  await link(card(page, "Scheduled"), "Free for a day").click();
  await perform(page, "End now");
  await link(page, `proposal ${sale}`).click();
  await sees(page, "undid it.");
  await gone(button(page, "Undo"));

  await go(page, `/changes?id=${id}`);
  await sees(page.getByRole("figure", { name: "The proposed change" }).locator("ins"), "CH");
  await sees(page.getByRole("figure", { name: "Changed since then" }), "Shipping fee");
  await more(page, "Copy to a new draft");
  await page.waitForURL(/application/);
  await review(page);
  await button(page, "Merge both changes").waitFor();
  await inspect(page, "draft-conflict");
  await button(page, "Merge both changes").press("Enter");
  await page.locator("section:focus").waitFor();
  await button(page, "Propose 1 change").press("Enter");
  await page.getByRole("link", { name: "Open proposal" }).press("Enter");
  await perform(page, "Publish");
  await page.locator(".decisions:focus").waitFor();
  assert.equal(await world.get(key), '{"fee":5.90,"zone":"CH"}');
  await world.call("changesets/discard", { id });
});

test("a revert keeps later edits, and warns of a scheduled change", { only: "cluster" }, async (task) => {
  const { world, prefix, open, inspect, defer } = task;
  const key = `${prefix}shipping`;
  await world.put(key, '{"fee":5,"express":9,"days":3}');
  const id = await propose(world, "Dearer shipping", { [key]: '{"fee":6,"express":12,"days":3}' });
  await world.call("changesets/publish", { id });
  await world.put(key, '{"fee":6,"express":11,"days":2}');
  const later = await propose(world, "Dearer again", { [key]: '{"fee":8,"express":11,"days":2}' });
  await world.call("changesets/schedule", { id: later, schedule: { at_unix_ms: Date.now() + 86_400_000 } });
  defer(() => world.call("changesets/discard", { id: later }));

  const page = await open(`/key?key=${encodeURIComponent(key)}`, { user: "author" });
  await write(page, '{"fee":7,"express":11,"days":2}');
  await button(page, "Save").click();
  await sees(page.getByRole("dialog"), "it fails if you change the same field");
  await inspect(page, "key-scheduled");
  await answer(page, "Cancel");
  await discard(page);
  await go(page, `/changes?id=${id}`);
  await button(page, "Undo").press("Enter");
  const dialog = page.getByRole("dialog");
  await sees(dialog, `Somebody has changed ${key}.express since, and that change stays.`);
  await sees(dialog, `Proposal ${later} is scheduled for the same key`);
  await inspect(page, "revert-dialog");
  await insist(page);
  await page.keyboard.press("Enter");
  await sees(page, `This undoes proposal ${id}.`);
  await sees(card(page, "Steps"), "author published");
  assert.deepEqual(await read(world, key), { fee: 5, express: 11, days: 2 });

  const sealing = await propose(world, "Encrypt it", { [key]: '{"$sealed":"v1.one.AA.AA"}' });
  await world.call("changesets/publish", { id: sealing });
  await go(page, `/changes?id=${sealing}`);
  await button(page, "Undo").press("Enter");
  await sees(dialog, "This would replace an encrypted value with plain text.");
  assert.ok(await button(dialog, "Undo").isDisabled());
});

test("a correction shows its value after the end, and becomes an amendment", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix, open, inspect } = task;
  const key = `${prefix}discount`;
  await world.put(key, '{"unit":"percent","amount":5}');
  const sale = await propose(world, "Fifty euros", { [key]: '{"unit":"euros","amount":50}' });
  const period = { start_unix_ms: Date.now() + 3_600_000, end_unix_ms: Date.now() + 86_400_000 };
  await world.call("changesets/setperiod", { id: sale, period }, { user: "author" });
  await world.call("changesets/publish", { id: sale });
  const id = await propose(world, "Eighty euros", { [key]: '{"unit":"euros","amount":80}' });

  const reviewer = await open(`/changes?id=${id}`, { user: "root" });
  await button(reviewer, "Approve").press("Enter");
  await sees(reviewer.getByRole("dialog").getByRole("figure", { name: `Proposal ${sale} ends` }), "percent");
  await inspect(reviewer, "sale-timeline");
  await answer(reviewer);

  const page = await open(`/changes?id=${id}`, { user: "author" });
  await link(card(page, "Values over time"), "its page").click();
  await button(page, "Amend or extend").press("Enter");
  await fill(page, { "New end (optional)": `${day(5)}T00:00` });
  await page.getByLabel("New values").selectOption(String(id));
  await answer(page, "Propose");
  await sees(page, `it replaces proposal ${sale}`);
  await perform(page, "Publish");
  await sees(page, "As proposed, before it was merged");
  assert.deepEqual(await read(world, key), { unit: "euros", amount: 80 });
  await perform(page, "End now");
  assert.deepEqual(await read(world, key), { unit: "percent", amount: 5 });
});
