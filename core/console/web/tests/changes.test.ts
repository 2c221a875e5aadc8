import assert from "node:assert/strict";
import { propose } from "./change-sets";
import { actions, answer, bar, button, card, connected, field, fill, gone, link, MARKUP, more, openKey, perform, review, sees, setOffline, write } from "./controls";
import { base64, go, logIn, OUTAGE, passwordOf, type Task, test, until } from "./harness";
import { dialog, receipt, reviewed } from "./table";

async function protect({ world, prefix, defer }: Task) {
  await world.call("protection/set", { rule: { prefix: base64(prefix), approvals: 1, role: "leads" } });
  defer(() => world.call("protection/remove", { prefix: base64(prefix) }));
}

test("one user proposes, and another approves while the leader is killed", { only: "cluster" }, async (task) => {
  const { world, prefix, open, inspect, allow } = task;
  const [key, title] = [`${prefix}${MARKUP}`, `Raise the limit ${MARKUP}`];
  await world.put(key, '{"limit":1.10}');
  await protect(task);
  const lead = await open("/overview", { user: "lead" });
  const author = await open("/overview", { user: "author" });
  await openKey(author, key);
  await write(author, '{"limit":12345678901234567890}');
  await review(author);
  await fill(author, { Reason: `${title}\nThe sale starts on Monday.` });
  await author.waitForFunction(() => sessionStorage.getItem("draft"));
  await author.reload();
  await review(author);
  await sees(author.locator("del"), '"limit": 1.10');
  await inspect(author, "draft");
  await button(author, "Propose 1 change").click();
  await sees(author, "0 of 1 approval by the role leads");
  assert.deepEqual(await actions(author), ["More", "Discard", "Schedule"]);

  await link(card(lead, "Awaiting your review"), title).waitFor();
  await inspect(lead, "overview-reviewer");
  await link(lead, title).press("Enter");
  await sees(lead, "The sale starts on Monday.");
  await sees(card(lead, key).locator("ins"), "12345678901234567890");
  await inspect(lead, "change-set");
  await button(lead, "Approve").press("Enter");
  await fill(lead, { "Comment (optional)": `Checked ${MARKUP}` });
  allow(OUTAGE);
  const reviews = await world.received("Review");
  await world.killLeader({
    async before() {
      await lead.keyboard.press("Enter");
      await until(async () => (await world.received("Review")) > reviews);
    },
  });
  // The approval succeeds, or it reports the outage. Then it suffices to send it once more.
  await gone(lead.locator("dialog:has([type=submit]:disabled)"));
  if (await lead.getByRole("dialog").isVisible()) {
    await lead.getByRole("dialog").getByRole("alert").waitFor();
    await answer(lead);
  }
  for (const page of [author, lead]) await connected(page);

  await sees(field(author, "Steps"), `Checked ${MARKUP}`);
  assert.equal(await world.get(key), '{"limit":1.10}');
  await go(author, "/overview");
  await link(card(author, "Your open proposals"), title).click();
  await perform(author, "Publish");
  assert.equal(await world.get(key), '{"limit":12345678901234567890}');
  await sees(lead, "author published");
  assert.equal(await field(lead, "Steps").getByRole("listitem").count(), 3);
  await lead.getByRole("link", { name: /^revision/ }).click();
  await link(card(lead, key), "History").waitFor();
});

test("a conflict and a violation are resolved in a new draft", { slow: true }, async ({ world, prefix, open, inspect, defer }) => {
  const [host, port, old, secret] = [`${prefix}host`, `${prefix}port`, `${prefix}old`, `${prefix}secret`];
  await world.put(host, '"db1"');
  await world.put(old, "true");
  await world.call("schemas/bind", { schema: { pattern: port, schema: base64('{"type":"integer"}') } });
  defer(() => world.call("schemas/unbind", { pattern: port }));
  const values = { [host]: '"db2"', [port]: '"high"', [secret]: '{"$sealed":"v1.key.nonce.ciphertext"}' };
  const id = await propose(world, "Move to db2", values, [old]);
  const page = await open(`/changes?id=${id}`, { user: "author" });
  await sees(page, "1 schema violation");
  await sees(card(page, secret), "<sealed>");
  assert.doesNotMatch(await page.content(), /ciphertext/);
  await gone(button(page, "Publish"));
  await world.put(host, MARKUP);
  for (const [name, value] of Object.entries({ "The proposed change": "db2", "Changed since then": MARKUP })) {
    await sees(page.getByRole("figure", { name }), value);
  }
  await inspect(page, "conflict");
  await perform(page, "Discard", { "Comment (optional)": "Outdated" });
  await sees(field(page, "Steps"), "Outdated");

  await more(page, "Copy to a new draft");
  await link(page, "Recent changes").waitFor();
  await review(page);
  await sees(page, "1 change below needs your decision");
  assert.ok(await button(page, "Propose 4 changes").isDisabled());
  await world.put(host, values[secret]);
  await sees(page.getByRole("figure", { name: "Changed since then" }), "<sealed>");
  await button(page, "Keep my version").press("Enter");
  await sees(page, "would replace an encrypted value with plain text");
  await world.put(host, '"db3"');
  await sees(page.getByRole("figure", { name: "Changed since then" }), "db3");
  await button(page, "Keep my version").press("Enter");
  await gone(button(page, "Keep my version"));
  await sees(reviewed(page, port), `schema of ${port}`);
  await button(page, `Leave out ${port}`).click();
  await answer(page, "Propose 3 changes");
  await receipt(page).getByRole("link", { name: "Open proposal" }).click();
  await perform(page, "Publish");
  assert.deepEqual(await Promise.all([host, port, old].map((key) => world.get(key))), ['"db2"', undefined, undefined]);
  await link(page, "All proposals").click();
  await link(page, "Closed").click();
  await sees(page, `#${id} by`);
  await inspect(page, "change-sets");
});

test("a viewer only reads, and root rejects or publishes with a reason", {
  only: "cluster",
  slow: true,
}, async (task) => {
  const { world, prefix, open, allow } = task;
  await protect(task);
  const urgent = await propose(world, "Turn off the checkout", { [`${prefix}checkout`]: "false" });
  const wrong = await propose(world, "Give everything away", { [`${prefix}price`]: "0" });
  const request = { description: "Salaries", apply: { entries: [{ key: base64(`/payroll${prefix}`) }] } };
  const hidden = (await world.call("changesets/propose", request)).change_set.id;

  const viewer = await open("/changes", { user: "viewer" });
  await sees(viewer, "Turn off the checkout");
  assert.equal(await viewer.getByText("Salaries").count(), 0);
  allow(/status of 404.*changesets\/get/);
  await go(viewer, `/changes?id=${hidden}`);
  await sees(viewer, `no proposal ${hidden}`);
  await go(viewer, `/changes?id=${urgent}`);
  await sees(viewer, "0 of 1 approval");
  assert.deepEqual(await actions(viewer), []);

  const root = await open(`/changes?id=${urgent}`);
  await more(root, "Publish in an emergency");
  await fill(root, { Reason: " " });
  assert.ok(await button(root.getByRole("dialog"), "Publish").isDisabled());
  await fill(root, { Reason: `Payments fail ${MARKUP}` });
  await answer(root);
  assert.equal(await world.get(`${prefix}checkout`), "false");
  await go(root, `/changes?id=${wrong}`);
  await sees(root, "Give everything away");
  await perform(root, "Reject", { "Comment (optional)": "Too cheap" });
  await sees(root, "root rejected");
  assert.equal(await world.get(`${prefix}price`), undefined);
  await more(root, "Delete");
  await answer(root);
  await assert.rejects(world.call("changesets/get", { id: wrong }), { status: 404 });
  await sees(viewer, "Published in an emergency");
  await sees(viewer, `Payments fail ${MARKUP}`);
});

test("a review survives a new login and a lost connection", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix, open, allow, inspect } = task;
  await protect(task);
  const id = await propose(world, "Add a banner", { [`${prefix}banner`]: "true" });
  const page = await open(`/changes?id=${id}`, { user: "lead" });
  await button(page, "Approve").click();
  await fill(page, { "Comment (optional)": "Typed only once" });
  allow(/status of 40[01]/, /net::ERR_/);
  await world.call("auth/user/changepw", { name: "lead", password: passwordOf("lead") });
  await logIn(page, "lead");
  await page.getByRole("dialog").waitFor();
  await setOffline(page, true);
  await field(page, "Comment (optional)").press("Enter");
  await page.getByRole("dialog").getByRole("alert").waitFor();
  await inspect(page, "review-offline");
  await setOffline(page, false);
  await answer(page);
  await sees(field(page, "Steps"), "Typed only once");
  await sees(page, "1 of 1 approval");
});

test("long lists come in pages, and a draft is not lost unasked", { slow: true }, async ({ world, prefix, open }) => {
  const values = Object.fromEntries(Array.from({ length: 140 }, (_, at) => [`${prefix}k${100 + at}`, "1"]));
  const id = await propose(world, "Many keys", values);
  for (let at = 0; at < 25; at++) {
    await world.call("changesets/discard", { id: await propose(world, `Later ${at}`, { [prefix]: "1" }) });
  }
  const page = await open("/changes?state=all");
  await link(page, "Older").click();
  await link(page, "Many keys").click();
  await button(page, "Show more (115 left)").click();
  await link(page, `${prefix}k174`).waitFor();
  await world.put(`${prefix}k239`, "2");
  await more(page, "Copy to a new draft");
  await link(page, "Recent changes").waitFor();
  await review(page);
  await button(reviewed(page, `${prefix}k239`), "Keep my version").waitFor();
  await link(dialog(page), `${prefix}k239`).click();
  await gone(page.locator("dialog"));
  await go(page, `/changes?id=${id}`);
  await more(page, "Copy to a new draft");
  await answer(page);
  await button(page, "Discard the draft").click();
  await sees(page, "You lose 140 changes");
  await page.keyboard.press("Escape");
  await gone(page.locator("dialog"));
  await perform(page, "Discard the draft");
  await gone(bar(page));
});
