import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { answer, button, editor, field, fill, perform, sees } from "./controls";
import { logIn, passwordOf, test } from "./harness";

const TEAM = { only: "cluster" } as const;

async function openBeside(page: Page, address = `${new URL(page.url()).origin}/#/activity`): Promise<Page> {
  const tab = await page.context().newPage();
  await tab.goto(address);
  return tab;
}

const isLoggedInAs = (page: Page, user: string) => sees(page.locator(".account strong"), user);
const tokenOf = (page: Page) => page.evaluate(() => sessionStorage.token);
const notify = (page: Page, name: string) => page.evaluate((name) => dispatchEvent(new Event(name)), name);

test("a new tab takes the login, and logging out ends every tab", async ({ open }) => {
  const first = await open("/overview");
  const [second, away] = [await openBeside(first), await openBeside(first)];
  for (const tab of [second, away]) await sees(tab, "Who changed what");
  const token = JSON.parse(await tokenOf(second));
  assert.equal(await tokenOf(first), JSON.stringify(token));
  assert.ok(!JSON.stringify(await first.context().storageState()).includes(token));

  // This tab misses the logout, and still has its token when it returns.
  await away.goto(new URL("/icon.svg", first.url()).href);
  await button(second, "Log out").click();
  await button(second, "Log in").waitFor();
  await away.goBack();
  for (const tab of [first, away, await openBeside(first)]) {
    await button(tab, "Log in").waitFor();
    assert.equal(await tokenOf(tab), undefined);
  }
});

test("logging out asks first if another tab has a draft", async ({ prefix, open }) => {
  const first = await open(`/key?key=${prefix}fee`);
  await editor(first).fill("5");
  await sees(first, "1 unsaved change");
  const second = await openBeside(first);
  await button(second, "Log out").click();
  await answer(second, "Cancel");
  await perform(first, "Discard the draft");
  await second.waitForFunction(() => !Object.keys(localStorage).some((name) => name.startsWith("draft")));
  await button(second, "Log out").click();
  await button(first, "Log in").waitFor();
});

test("a login in one tab continues the expired ones, but not those of another user", TEAM, async (task) => {
  const { world } = task;
  const user = "tabs";
  await world.call("auth/user/add", { name: user, password: passwordOf(user) });
  await world.call("auth/user/grant", { user, role: "authors" });
  task.defer(() => world.call("auth/user/delete", { name: user }));
  task.allow(/status of 40[01]/);
  const first = await task.open("/activity", { user });
  const second = await openBeside(first);
  await fill(second, { Author: "half typed" });
  async function expire() {
    await world.call("auth/user/changepw", { name: user, password: passwordOf(user) });
    for (const tab of [first, second]) {
      await notify(tab, "online");
      await sees(tab, "Your session has ended");
    }
  }

  await expire();
  await logIn(first, user);
  await isLoggedInAs(second, user);
  assert.equal(await field(second, "Author").inputValue(), "half typed");

  await expire();
  await logIn(first, "viewer");
  await isLoggedInAs(first, "viewer");
  await isLoggedInAs(await openBeside(first), "viewer");
  assert.equal(await tokenOf(second), undefined);
  await logIn(second, user);
  await isLoggedInAs(second, user);
  assert.equal(await field(second, "Author").inputValue(), "half typed");

  for (const [tab, expected] of [[first, "viewer"], [second, user]] as const) {
    await notify(tab, "focus");
    await isLoggedInAs(await openBeside(tab), expected);
  }
});

test("an invitation in a new tab leaves the open tab to its user", TEAM, async ({ world, prefix, open, defer }) => {
  await world.call("environments/declare", { environment: `${prefix}prod` });
  const invitation = { user: "invited-tab", role: "viewer", scope: `${prefix}prod`, console_url: await world.address() };
  const admin = await open("/activity");
  const before = await tokenOf(admin);
  const tab = await openBeside(admin, (await world.call("invitations/create", invitation)).link);
  await sees(tab, "This tab then changes to the new account");
  await fill(tab, { "New password": "first-secret", "Repeat the password": "first-secret" });
  await button(tab, "Create my account").click();
  await isLoggedInAs(tab, "invited-tab");
  defer(() => world.call("auth/user/delete", { name: "invited-tab" }));
  await isLoggedInAs(admin, "root");
  assert.equal(await tokenOf(admin), before);
});

test("a used address of cfgctl ui opens beside its tab, and nowhere else", { only: "embedded" }, async ({ world, open, blank, allow }) => {
  allow(/status of 401/);
  const address = await world.address();
  const first = await open("/activity", { address });
  await sees(await openBeside(first, address), "Licences");
  const other = await blank(address);
  await other.goto(address);
  await other.getByRole("alert").waitFor();
  assert.equal(await tokenOf(other), undefined);
});
