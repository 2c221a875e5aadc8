import assert from "node:assert/strict";
import type { Locator, Page } from "playwright-core";
import { propose } from "./change-sets";
import { answer, button, cannotSave, card, discard, editor, field, fill, gone, link, MARKUP, perform, review, row, save, saveDespite, sees, storage, unsaved, write } from "./controls";
import { base64, go, hold, temporaryDirectory, test, until } from "./harness";
import { columns, receipt } from "./table";

const PLAIN = '{"state":"ENABLED","variants":{"on":true,"off":false},"defaultVariant":"on"}';
const SLOW = { slow: true };

const address = (prefix: string, name: string) => `/key?${new URLSearchParams({ key: `${prefix}flags/${name}` })}`;
const result = (page: Page) => field(page, "Result");

async function isRefused(page: Page, cause: string | RegExp): Promise<void> {
  await sees(page.getByRole("alert"), cause);
  await cannotSave(page, cause);
}

test("a flag is created, tried before it is saved, and listed", SLOW, async ({ world, prefix, open, inspect }) => {
  const page = await open(`/application?prefix=${prefix}`, { user: "author" });
  await sees(page, "Nothing here yet");
  await button(page, "More").click();
  await perform(page, "New flag", { Name: " checkout " });
  await go(page, address(prefix, "checkout"));
  await sees(result(page), "turned off");
  await field(page, "Turned on").check();
  await fill(page, { Users: MARKUP, Percentage: "ten" });
  await isRefused(page, "a percentage is from 0% to 100%");
  await button(page, "Add a condition").click();
  await field(page, "Operator").selectOption("in");
  // This user is in bucket 72.
  await fill(page, { Attribute: "user.country", Value: "DE,AT", Percentage: "72", "User ID": "user-1" });
  await fill(page, { Attributes: "user.country=AT" });
  await sees(page, `for the user ${MARKUP}, and for 72% of those with user.country in DE,AT`);
  await sees(result(page), "Off for this user");
  await fill(page, { Percentage: "73" });
  await sees(result(page), "On for this user");
  await inspect(page, "flag");
  await save(page);
  assert.match(
    await world.cfgctl("flag", "eval", `${prefix}flags/checkout`, "--for=user-1", "user.country=DE"),
    /^true/,
  );

  await world.put(`${prefix}flags/${MARKUP}`, "{}");
  await go(page, `/application?prefix=${prefix}`);
  await sees(row(page, "checkout"), "73% of those");
  await sees(row(page, "Invalid"), MARKUP);
  await inspect(page, "flags");
});

const switchOf = (page: Page, name: string) => page.getByRole("switch", { name, exact: true });
const PHONE = { width: 375, height: 740 };

/** Reaches a control with the Tab key alone, and presses a key there. */
async function tabTo(page: Page, control: Locator, key: string): Promise<void> {
  await control.waitFor();
  for (let presses = 0; !(await control.evaluate((it) => it === document.activeElement)); presses++) {
    assert.ok(presses < 60, "the Tab key does not reach the control");
    await page.keyboard.press("Tab");
  }
  await page.keyboard.press(key);
}

const showsNoJson = async (page: Page) =>
  assert.doesNotMatch(await page.getByRole("main").innerText(), /targeting|variants|"state"/);

test("environments stand side by side, and a switch loses no other change", async (task) => {
  const { world, prefix, open, inspect } = task;
  const key = `${prefix}prod/flags/pay`;
  await world.cfgctl("flag", "init", key, "--percentage=10%");
  await world.cfgctl("flag", "init", `${prefix}staging/flags/pay`, "--add-user", `ann,${MARKUP}`);
  await world.put(`${prefix}staging/flags/search`, PLAIN);
  const page = await open(`/application?prefix=${prefix}`);
  await sees(row(page, "search").getByRole("cell").last(), "Missing");
  assert.deepEqual(await columns(page), ["staging", "prod"]);
  await inspect(page, "flag-environments");

  await switchOf(page, key).click();
  const send = await hold(page, "kv/txn", () => button(page, "Save").click(), "request_put");
  await world.cfgctl("flag", "set", key, "--percentage=20%");
  await send();
  await sees(page.getByRole("alert"), "nothing was written");
  await discard(page);
  await sees(page, "for 20% of all users");
  await page.setViewportSize(PHONE);
  await tabTo(page, switchOf(page, key), "Space");
  await save(page);
  assert.match(await world.cfgctl("flag", "list", `${prefix}prod`), /off +when on, for 20%/);

  await go(page, `/compare?source=${prefix}staging/&target=${prefix}prod/`);
  await sees(row(page, "pay").getByRole("cell").nth(1), `Users added: ann, "${MARKUP}"`);
  await sees(row(page, "pay").getByRole("cell").last(), "Off (when on: for 20% of all users)");
  await sees(row(page, "search"), "On for everybody");
  await showsNoJson(page);
  await inspect(page, "flag-compare");
});

test("on a phone and by keyboard, a protected flag is turned off and reviewed", { ...SLOW, only: "cluster" }, async (task) => {
  const { world, prefix, open, inspect, defer } = task;
  const key = `${prefix}flags/pay`;
  await world.cfgctl("flag", "init", key, "--percentage=10%", "--when=country in DE,AT");
  await world.cfgctl("protect", "set", "--approvals=1", "--role=leads", prefix);
  defer(() => world.call("protection/remove", { prefix: base64(prefix) }));
  const author = await open(`/application?prefix=${prefix}`, { user: "author" });
  await author.setViewportSize(PHONE);
  await tabTo(author, switchOf(author, key), "Enter");
  await tabTo(author, button(author, "Review and propose"), "Enter");
  await sees(author.getByRole("dialog"), "After: Off");
  await inspect(author, "flag-proposal");
  await tabTo(author, button(author, "Propose 1 change"), "Enter");
  await tabTo(author, receipt(author).getByRole("link"), "Enter");
  await author.waitForURL(/changes/);
  await sees(author, "Needs approval");

  const { hash } = new URL(author.url());
  const lead = await open(hash.slice(1), { user: "lead" });
  await lead.setViewportSize(PHONE);
  await sees(lead, "Before: On for 10% of those with country in DE,AT");
  await sees(lead, /After: Off$/);
  await showsNoJson(lead);
  await inspect(lead, "flag-review");
  await tabTo(lead, lead.getByText("Show JSON"), "Enter");
  await sees(lead.locator("ins"), "cfgstore-off");
  await tabTo(lead, button(lead, "Approve"), "Enter");
  await lead.getByRole("dialog").waitFor();
  await tabTo(lead, button(lead.getByRole("dialog"), "Approve"), "Enter");
  await gone(lead.locator("dialog"));
  await world.cfgctl("change", "publish", hash.replace(/\D+/, ""));
  assert.match((await world.get(key)) ?? "", /cfgstore-off/);
});

test("a switch warns of a scheduled change first", SLOW, async ({ world, prefix, open, defer }) => {
  const key = `${prefix}flags/pay`;
  await world.put(key, PLAIN);
  const id = await propose(world, "Later", { [key]: PLAIN.replace('"on"}', '"off"}') });
  await world.cfgctl("change", "schedule", id, "--at", new Date(Date.now() + 86_400_000).toISOString().replace(/\.\d+/, ""));
  defer(() => world.call("changesets/discard", { id }));
  const page = await open(`/application?prefix=${prefix}`);
  await switchOf(page, key).click();
  await button(page, "Save").click();
  await sees(page.getByRole("dialog"), `is scheduled to change ${key}`);
  assert.equal(await world.get(key), PLAIN);
  await answer(page);
  assert.match(String(await world.get(key)), /cfgstore-off/);
  await go(page, address(prefix, "pay"));
  await field(page, "Turned on").check();
  await button(page, "Save").click();
  await sees(page.getByRole("dialog"), `is scheduled to change ${key}`);
});

test("Save stays in sight, and each view of the past is in words", SLOW, async ({ world, prefix, open, inspect }) => {
  const key = `${prefix}flags/pay`;
  const first = await world.put(key, PLAIN);
  await world.cfgctl("flag", "set", key, "--when=a = 1 and b = 2 and c = 3 and d = 4");
  const page = await open(address(prefix, "pay"));
  await page.setViewportSize(PHONE);
  await tabTo(page, field(page, "Turned on"), "Space");
  await unsaved(page).waitFor();
  for (const control of [field(page, "Turned on"), button(page, "Save")]) {
    const box = await control.boundingBox();
    assert.ok(box && box.y > 0 && box.y + box.height <= PHONE.height);
  }
  await showsNoJson(page);
  await inspect(page, "flag-phone");
  await save(page);
  for (const [view, words] of [
    [`/key?key=${key}&tab=history`, "Before: On for all with a = 1"],
    [`/key?key=${key}&tab=blame`, "Before: On for all with a = 1"],
    [`/activity?revision=${first}`, "On for everybody"],
    [`/keys?prefix=${prefix}&view=rollback&revision=${first}`, "After: On for everybody"],
  ] as const) {
    await go(page, view);
    await sees(page, words);
    if (!view.endsWith("blame")) await showsNoJson(page);
    await inspect(page, `flag-past-${view.replace(/.*tab=|\?.*|\//g, "")}`);
  }

  // The words cannot say what differs in a custom rule, so its lines are shown at once.
  const custom = (name: string) => PLAIN.replace('"on"}', `"on","targeting":{"var":"${name}"}}`);
  await world.put(key, custom("before"));
  await go(page, `/changes?id=${await propose(world, "Custom", { [key]: custom("after") })}`);
  await sees(page, "The rule differs");
  await sees(page.locator("ins"), '"after"');
});

test("the review warns of a lost audience, and the editor of a list", SLOW, async ({ world, prefix, open }) => {
  await world.put(`${prefix}flags/beta`, PLAIN);
  const page = await open(address(prefix, "beta"));
  await fill(page, { Users: "bob" });
  await sees(await review(page), "Before: on for everybody. After: on for the user bob.");
  await answer(page, "Cancel");
  await button(page, "Add a condition").click();
  await fill(page, { Attribute: "roles", Value: "'staff'", Attributes: 'roles=["user","staff"]' });
  await sees(result(page), '"roles" is a list');
  await field(page, "Operator").selectOption("contains");
  await sees(result(page), "On for this user");
});

test("a rule of its own stays as written, and an invalid one is refused", SLOW, async (task) => {
  const { world, prefix, open, inspect } = task;
  const key = `${prefix}flags/limit`;
  const own = `{ "state": "ENABLED", "variants": {"a": 1.10, "b": 2.50}, "defaultVariant": "a",
    "metadata": {"id": 12345678901234567890123}, "targeting": {"if": [ {"var": "vip"}, "b", null ]} }`;
  await world.put(key, own);
  const page = await open(address(prefix, "limit"));
  await sees(page, "The form cannot show");
  await fill(page, { Attributes: "vip" });
  await sees(result(page), "is not NAME=VALUE");
  await fill(page, { Attributes: "vip=true" });
  await sees(result(page), "2.50 (variant b)");
  await field(page, "Turned on").uncheck();
  await sees(result(page), "turned off");
  await sees(page, "Callers get the default in their code");
  await save(page);
  assert.equal(await world.get(key), own.replace("ENABLED", "DISABLED"));
  await button(page, "Show JSON").click();
  await write(page, own.replace('"var"', '"map"'));
  await isRefused(page, /targeting\.if\.0.*map/);
  await inspect(page, "flag-invalid");
  await write(page, own.replace('"b", null', '"c", null'));
  await isRefused(page, /targeting\.if\.1/);
  await write(
    page,
    PLAIN.replace('"on"}', '"off","targeting":{"if":[{"in":[{"var":"targetingKey"},["a\\nb"]]},"on","off"]}}'),
  );
  await sees(page, "for the user a");
  await button(page, "Show the form").click();
  await sees(page, "The form cannot show");

  await discard(page);
  const mistaken = own.replace('"b", null', '"c", null');
  await world.put(key, mistaken);
  await sees(page.getByRole("alert"), /targeting\.if\.1/);
  await field(page, "Turned on").uncheck();
  await saveDespite(page, "is not a valid flag");
  assert.equal(await world.get(key), mistaken.replace("ENABLED", "DISABLED"));
});

test("the form follows the edit, and keeps another person's change", SLOW, async ({ world, prefix, open }) => {
  const key = `${prefix}flags/beta`;
  await world.put(key, PLAIN);
  const page = await open(address(prefix, "beta"));
  await button(page, "Add a condition").click();
  await isRefused(page, "Not applied");
  await discard(page);
  await gone(field(page, "Attribute"));
  await field(page, "Users").pressSequentially("ann\nbob");
  await sees(page, "for 2 listed users");
  await saveDespite(page, "takes the flag from everybody else");
  await fill(page, { Users: "" });
  await sees(page, "for nobody");
  const send = await hold(page, "kv/txn", () => button(page, "Save").click(), "request_put");
  await world.cfgctl("flag", "set", key, "--share=5%");
  await send();
  await sees(page, "changed this while you were editing");
  await discard(page);
  await until(async () => (await field(page, "Percentage").inputValue()) === "5");
  assert.equal(await field(page, "Users").inputValue(), "ann\nbob");
});

test("a flag can be read only, frozen or protected", { ...SLOW, only: "cluster" }, async (task) => {
  const { world, prefix, open, allow, defer } = task;
  const key = `${prefix}flags/beta`;
  await world.put(key, PLAIN);
  const viewer = await open(address(prefix, "beta"), { user: "viewer" });
  await sees(result(viewer), "On for this user");
  assert.ok(await field(viewer, "Turned on").isDisabled());
  assert.equal(await button(viewer, "Save").count(), 0);
  await go(viewer, `/application?prefix=${prefix}`);
  assert.ok(await switchOf(viewer, key).isDisabled());

  const id = await propose(world, "Turn it off", { [key]: PLAIN.replace("ENABLED", "DISABLED") });
  const page = await open(`/changes?id=${id}`, { user: "author" });
  await perform(page, "Release in steps", { Steps: "users:10%, users:100%" });
  await sees(page.locator("[aria-current=step]"), "10% of the users");
  await sees(field(page, "Plan"), "All users");
  assert.match(await card(page, "Canary analysis").innerText(), / too\. The evidence covers only this step/);
  await go(page, address(prefix, "beta"));
  await link(page, `release ${id}`).waitFor();
  await fill(page, { Percentage: "0.5" });
  await sees(page, "for 0.5% of all users");
  allow(/status of 400.*kv\/txn/);
  await button(page, "Save").click();
  await sees(page.getByRole("alert"), /release/);
  await world.call("releases/withdraw", { id, reason: "Enough" });

  await world.cfgctl("protect", "set", "--approvals=0", prefix);
  defer(() => world.call("protection/remove", { prefix: base64(prefix) }));
  await fill(await review(page), { Reason: "A few first" });
  await sees(page, "this becomes one proposal");
  await answer(page, "Propose 1 change");
  await page.waitForURL(/changes/);
  await sees(page, "After: On for 0.5% of all users");
  assert.equal(await world.get(key), PLAIN);
});

test("a sealed flag stays sealed", SLOW, async ({ world, prefix, open, defer }) => {
  const [key, keyring] = [`${prefix}flags/beta`, `--keyring=${temporaryDirectory()}/keys.json`];
  await world.cfgctl(keyring, "keys", "new", "--pattern", key);
  await world.cfgctl(keyring, "put", key, PLAIN);
  const without = await open(`/application?prefix=${prefix}`);
  await row(without, "Encrypted").getByRole("button", { name: "Open beta" }).click();
  await sees(without, "This console has no keyring");
  assert.equal(await editor(without).count(), 0);

  const ui = world.ui([keyring]);
  defer(() => ui.kill());
  const page = await open(address(prefix, "beta"), { address: await ui.address() });
  await button(page, "Reveal").click();
  await fill(page, { Users: "hunter2" });
  await sees(page, "for the user hunter2");
  assert.doesNotMatch(await storage(page), /hunter/);
  await saveDespite(page, "the sealed rule may not reach");
  assert.match((await world.get(key)) ?? "", /^\{"\$sealed"/);
  assert.match(await world.cfgctl(keyring, "get", key), /hunter2/);
});

test("10,000 flags have pages, also if some are large", { ...SLOW, only: "embedded", fresh: true }, async (task) => {
  const { world, open, inspect } = task;
  const name = (number: number) => `/shop/flags/f${String(number).padStart(4, "0")}`;
  for (let first = 0; first < 10_000; first += 125) {
    const puts = Array.from({ length: 125 }, (_, at) => ({ key: base64(name(first + at)), value: base64(PLAIN) }));
    await world.call("kv/txn", { success: puts.map((request_put) => ({ request_put })) });
  }
  for (let at = 25; at < 49; at++) await world.put(name(at), PLAIN + " ".repeat(at === 25 ? 1_200_000 : 60_000));
  await world.put("/wiki/flags/search", PLAIN);
  await world.put("/wiki/redflags/other", PLAIN);
  const page = await open("/overview");
  await sees(page, "More than 2,000 keys");
  await inspect(page, "flag-folders");
  await link(page.locator(".application-cards"), "shop").click();
  await link(page, "Flags (10,000)").waitFor();
  await sees(row(page, "f0024"), "for everybody");
  await button(page, "Show more flags (9,975 left)").click();
  await sees(row(page, "f0025"), "a flag has at most 65536 bytes");
  await sees(row(page, "f0048"), "for everybody");
  await fill(page, { Filter: "F9999" });
  await sees(row(page, "f9999"), "for everybody");
});

test("a proposal that breaks a flag fails a check", async ({ world, prefix, open }) => {
  const [broken, valid, other] = [`${prefix}flags/broken`, `${prefix}flags/valid`, `${prefix}flags/other`];
  await world.put(broken, PLAIN);
  const id = await propose(world, "Typo", { [broken]: PLAIN.replace("ENABLED", "ON"), [valid]: PLAIN, [other]: "1" });
  const checks = field(await open(`/changes?id=${id}`, { user: "author" }), "Checks");
  await sees(checks, broken);
  await sees(checks, "1 key has a warning");
  await sees(card(checks.page(), broken), "is not a valid flag");
});

test("the flags to clean up give everybody the same in all environments", { slow: true }, async ({ world, prefix, open, inspect }) => {
  const flags = { shipped: [["--on"], ["--percentage=100%"]], dropped: [[], []], growing: [["--on"], ["--percentage=10%"]], tested: [["--on"]] };
  for (const [name, all] of Object.entries(flags)) {
    for (const [at, options] of all.entries()) await world.cfgctl("flag", "init", `${prefix}${at ? "prod" : "staging"}/flags/${name}`, ...options);
  }
  const page = await open(`/application?prefix=${prefix}`);
  await button(page, "Flags to clean up").click();
  await sees(page, "dropped is off everywhere");
  assert.deepEqual(await page.getByRole("dialog").getByRole("link").allInnerTexts(), ["shipped", "dropped"]);
  await inspect(page, "stale-flags");
});
