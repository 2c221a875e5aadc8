import assert from "node:assert/strict";
import { answer, button, connected, draftIsStored, editor, entry, openKey, save, sees, setOffline, storage, write } from "./controls";
import { base64, freePort, go, hold, logIn, OUTAGE, passwordOf, test, until } from "./harness";

test("an edit survives a reload, a lost connection and a killed leader", async (task) => {
  const { world, prefix } = task;
  const key = `${prefix}banner`;
  const page = await task.open(`/key?key=${key}`, { user: "author" });
  await write(page, '"mine"');
  await draftIsStored(page);
  await page.reload();
  await sees(editor(page), "mine");

  task.allow(OUTAGE);
  const send = await hold(page, "kv/txn", () => button(page, "Save").click(), "request_put");
  await setOffline(page, true);
  await send();
  await sees(page, "did not confirm the change, but may have made it");
  await task.inspect(page, "offline");
  await world.put(key, '"missed"');
  await setOffline(page, false);
  await button(page, "Review both changes").click();
  const theirs = page.getByRole("figure", { name: "Changed since then" });
  await sees(theirs, "missed");

  await task.killLeader();
  await world.put(key, '"after the election"');
  await sees(theirs, "after the election");
  await connected(page);
  await button(page, "Keep my version").click();
  await answer(page);
  assert.equal(await world.get(key), '"mine"');

  await write(page, '"forgotten"');
  await draftIsStored(page);
  await button(page, "Log out").click();
  await answer(page, "Discard and log out");
  await button(page, "Log in").waitFor();
  assert.doesNotMatch(await storage(page), /forgotten|token/);
});

test("an edit survives a new login, but not another user", { only: "cluster" }, async (task) => {
  const { world, prefix } = task;
  const [key, user] = [`${prefix}banner`, "editor"];
  await world.put(key, '"stored"');
  await world.put(`/private${key}`, '"stored"');
  await world.call("auth/user/add", { name: user, password: passwordOf(user) });
  task.defer(() => world.call("auth/user/delete", { name: user }));
  // The wrong password gets 400, and so may a call that overlaps a change of the user.
  task.allow(/status of 40[01]/);
  const page = await task.open(`/key?key=${key}`, { user });
  await sees(page, "You may not read this key");
  await world.call("auth/user/grant", { user, role: "authors" });
  await page.reload();
  async function endSession() {
    await world.call("auth/user/changepw", { name: user, password: passwordOf(user) });
    // Any call notices it, so the test need not wait for the heartbeat.
    await page.evaluate(() => dispatchEvent(new Event("online")));
    await sees(page, "Your session has ended");
  }

  await write(page, '"mine"');
  await draftIsStored(page);
  await endSession();
  await logIn(page, user, "wrong");
  await sees(page, "Authentication failed");
  await task.inspect(page, "login");
  await logIn(page, user);
  await sees(editor(page), "mine");

  await endSession();
  await logIn(page, "viewer");
  await sees(page, "Read only");
  await editor(page).press("x");
  assert.equal(await editor(page).innerText(), '"stored"');
  assert.doesNotMatch(await storage(page), /mine/);
  assert.equal(await page.getByRole("main").getByRole("button").count(), 0);
  await go(page, `/keys?q=${key}`);
  await sees(page, /^1 match$/);
  assert.equal(await entry(page, "private").or(button(page, "New key")).count(), 0);
  await openKey(page, `/private${key}`);
  await sees(page, "You may not read this key");
});

test("an edit survives a restart of cfgctl ui", { slow: true }, async ({
  world,
  prefix,
  open,
  allow,
  defer,
  inspect,
}) => {
  // The kernel could give a port of its own choice to another process during the restart.
  const flags = [`--port=${await freePort()}`];
  let ui = world.ui(flags);
  defer(() => ui.kill());
  const address = await ui.address();
  const page = await open(`/key?key=${prefix}a`, { address });
  await write(page, "1");
  allow(OUTAGE, /status of 401/);
  await ui.kill();
  ui = world.ui(flags);
  await page.getByLabel("Address or code").fill(address);
  await button(page, "Log in").click();
  await sees(page.getByRole("alert").locator("code"), /^cfgctl ui$/);
  await inspect(page, "login-code");
  await page.goto(await ui.address());
  await save(page);
  assert.equal(await world.get(`${prefix}a`), "1");
  assert.doesNotMatch(page.url(), /code=/);
});

test("a tab that nobody uses keeps using its token", { only: "cluster", slow: true }, async ({ open }) => {
  const page = await open("/nowhere");
  await sees(page, "Page not found");
  await connected(page);
  assert.equal((await page.waitForResponse("**/v3/access/identity")).status(), 200);
});

test("one stream follows several ranges and their rights", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix } = task;
  const [name, keys] = ["auditor", [`${prefix}first`, `${prefix}second`]];
  await world.call("auth/user/add", { name, password: passwordOf(name) });
  await world.call("auth/role/add", { name });
  task.defer(() => world.call("auth/user/delete", { name }).then(() => world.call("auth/role/delete", { role: name })));
  await world.call("auth/user/grant", { user: name, role: name });
  for (const key of keys) await world.call("auth/role/grant", { name, perm: { key: base64(key) } });
  const page = await task.open(`/keys?prefix=${prefix}`, { user: name });
  await connected(page);
  for (const key of keys) {
    await world.put(key, key);
    await entry(page, key).waitFor();
  }
  task.allow(/status of 403/);
  await world.call("auth/role/revoke", { role: name, key: base64(keys[0]) });
  await entry(page, "first").waitFor({ state: "detached" });

  const streams = new Set<unknown>();
  page.on("request", (request) => request.url().endsWith("/v3/watch") && streams.add(request));
  page.on("requestfailed", (request) => streams.delete(request));
  // The stream that lost its right may still be replaced, and a refused one ends without a failure.
  page.on("requestfinished", (request) => streams.delete(request));
  for (const hidden of [true, false, true, false]) {
    await page.evaluate((value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, hidden);
    await until(() => streams.size === (hidden ? 0 : 1));
    if (hidden) await world.put(keys[1], "written while hidden");
    else await entry(page, "written while hidden").waitFor();
  }
});
