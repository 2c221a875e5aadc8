import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { answer, button, field, fill, gone, link, MARKUP, row, sees, storage } from "./controls";
import { go, temporaryDirectory, test, type World } from "./harness";
import { dialog } from "./table";

const screen = (prefix: string) => `/compare?source=${prefix}staging&target=${prefix}prod`;
const box = (page: Page, name: string) => page.getByRole("checkbox", { name, exact: true });
const addToDraft = async (page: Page) => {
  await button(page, "Add to draft").click();
  await dialog(page).waitFor();
};
const showOthers = (page: Page) => page.getByText("cannot be promoted here").click();
const keeping = (...names: string[]) => JSON.stringify({ not_promoted: names });

async function putAll(world: World, prefix: string, values: Record<string, string>) {
  for (const [name, value] of Object.entries(values)) await world.put(prefix + name, value);
}

test("the selected rows become a change set", { world: "cluster", slow: true }, async ({ world, prefix, open, inspect }) => {
  await putAll(world, prefix, {
    "staging/database": '{"host":"stage-db","port":5433,"pool":20,"replicas":["a","b"]}',
    "prod/database": '{"port":5432,"host":"db1","pool":1.10,"replicas":["a"]}',
    "staging/banner": MARKUP,
    "staging/password": '"hunter2"',
    "prod/password": '{"$sealed":"v1.k.nonce.text"}',
    "prod/old": "true",
    "prod/": keeping("database.host", "databse.user"),
  });
  await world.cfgctl("put", `${prefix}staging/worker`, "1", "--ttl=3600");
  const page = await open(`/application?prefix=${prefix}`, { user: "author" });
  await button(page, "Advanced").click();
  await link(page, "Compare").click();
  await fill(page, { Source: `${prefix}staging`, Target: `${prefix}prod/` });
  await page.locator(`datalist option[value="${prefix}staging/"]`).waitFor({ state: "attached" });
  await button(page, "Compare").click();
  await sees(row(page, "banner"), MARKUP);
  assert.deepEqual(await row(page, "replicas").locator("ins:visible, del:visible").allInnerTexts(), ['  "b"']);
  await sees(page, `${prefix}prod/databse.user matches no key or path`);
  for (const name of ["database.host", "password", "worker"]) await gone(box(page, name));
  await showOthers(page);
  await sees(row(page, "worker"), "has a lease");
  assert.doesNotMatch(await page.content(), /hunter2/);
  await button(page, "Select all but deletions").click();
  await box(page, "database.pool").uncheck();
  await inspect(page, "compare");

  // A value that changes loses its selection.
  await world.put(`${prefix}staging/banner`, "unseen");
  await sees(page, "unseen");
  assert.ok(!(await box(page, "banner").isChecked()));
  await addToDraft(page);
  assert.equal(await field(page, "Reason").inputValue(), `Promoted from ${prefix.slice(1)}staging.`);
  assert.doesNotMatch(await storage(page), /hunter2/);
  await button(page, "Propose 1 change").click();
  await button(page, "Publish").waitFor();
  await world.cfgctl("change", "publish", new URL(page.url()).hash.replace(/\D+/, ""));
  const promoted = '{"port":5433,"host":"db1","pool":1.10,"replicas":["a","b"]}';
  const stored = await Promise.all(["database", "old", "banner"].map((name) => world.get(`${prefix}prod/${name}`)));
  assert.deepEqual(stored, [promoted, "true", undefined]);
});

test("a change of the target or of its list stops the draft", async ({ world, prefix, open, allow }) => {
  await putAll(world, prefix, { "staging/a": "2", "staging/b": "2", "prod/a": "1" });
  const page = await open(screen(prefix));
  await box(page, "a").check();
  await addToDraft(page);
  await world.put(`${prefix}prod/`, keeping("a"));
  allow(/status of 4.*changesets\/propose/);
  await button(page, "Propose 1 change").click();
  await sees(page.getByRole("alert"), `${prefix}prod/`);
  await answer(page, "Cancel");

  await box(page, "b").check();
  await addToDraft(page);
  await world.put(`${prefix}prod/b`, "3");
  await sees(page, "1 change below needs your decision first");
  await sees(page, "Leave it out, and promote it again.");
  await gone(button(page, "Keep my version"));
  await answer(page, "Cancel");
  await showOthers(page);
  await sees(row(page, "3"), "The target has a change in your draft");
  allow(/status of 400.*differences/);
  await world.put(prefix, "hello");
  await sees(page, `${prefix} is no list`);
  await world.put(prefix, '{"not_promoted":"a"}');
  await sees(page, `${prefix} must list what is not promoted`);
  await gone(box(page, "b"));
});

test("a list counts above a prefix with colons", { slow: true }, async ({ world, prefix, open }) => {
  await putAll(world, prefix, { "staging:mail:a": "2", "prod:": keeping("mail:a") });
  const page = await open(`/compare?source=${prefix}staging:mail:&target=${prefix}prod:mail:`);
  await showOthers(page);
  await sees(page, "Excluded from promotion");
});

test("what cannot be promoted says why", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix, open, allow, defer } = task;
  await putAll(world, prefix, { "staging/a": "2", "staging/b": "2", "staging/c": "2" });
  const id = (await world.cfgctl("put", `${prefix}prod/a`, "3", "--propose", "--comment=Try")).replace(/\D+/g, "");
  await world.cfgctl("release", "start", id);
  defer(() => world.cfgctl("release", "withdraw", id, "--reason=Done"));
  const page = await open(screen(prefix), { user: "viewer" });
  await showOthers(page);
  await sees(page, "Locked by a canary release");
  await sees(page, "You may not change it in the target");
  allow(/status of 40.*differences/);
  for (const [source, message] of [
    [prefix, "overlap; name two prefixes"],
    [`${prefix}typo`, "has no permanent keys"],
    ["/other", "may not read all of"],
  ] as const) {
    await go(page, `/compare?source=${source}&target=${prefix}prod`);
    await sees(page, message);
  }
});

test("a keyring opens a sealed list", { slow: true }, async ({ world, prefix, open, defer, allow }) => {
  allow(/status of 400.*differences/);
  const keyring = `--keyring=${temporaryDirectory()}/keys.json`;
  await world.cfgctl(keyring, "keys", "new", "--pattern", `${prefix}prod/*`);
  await world.cfgctl(keyring, "put", `${prefix}prod/`, keeping("a"));
  await putAll(world, prefix, { "staging/a": "2", "staging/b": "hunter2" });
  const ui = world.ui([keyring]);
  defer(() => ui.kill());
  await sees(await open(screen(prefix)), "must list what is not promoted, but is sealed");
  const page = await open(screen(prefix), { address: await ui.address() });
  await showOthers(page);
  await sees(page, "Excluded from promotion");
  await sees(page, "Encrypted: use cfgctl promote --secrets");
  assert.doesNotMatch(await page.content(), /hunter2/);
});

test("a promotion tells its reviewer of temporary values", { only: "embedded", slow: true }, async ({ world, prefix, open }) => {
  await world.put(`${prefix}prod/price`, "120");
  const apply = { entries: [{ key: btoa(`${prefix}staging/price`), value: btoa("99") }] };
  const { id } = (await world.call("changesets/propose", { description: "Sale", apply })).change_set;
  const start_unix_ms = Date.now() + 3_600_000;
  await world.call("changesets/setperiod", { id, period: { start_unix_ms, end_unix_ms: start_unix_ms + 1 } });
  await world.call("changesets/publish", { id });
  const page = await open(`/compare?source=${prefix}staging&target=${prefix}prod&only=price`);
  await addToDraft(page);
  assert.ok((await field(page, "Reason").inputValue()).includes(`temporary values (proposal ${id})`));
});
