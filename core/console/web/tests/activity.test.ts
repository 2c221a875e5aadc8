import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { button, card, field, fill, gone, link, MARKUP, sees } from "./controls";
import { base64, go, passwordOf, test, until } from "./harness";

const titles = (page: Page) => field(page, "Revisions").locator(".entry-title").allInnerTexts();
const lists = (page: Page, expected: string[]) => until(async () => assert.deepEqual(await titles(page), expected));

test("an empty store helps to start, and its changes are found", { fresh: true, slow: true }, async ({
  world,
  open,
  inspect,
}) => {
  const page = await open("/overview");
  await sees(page, "Add your first application");
  await sees(page, /The cluster is (un)?healthy/);
  await sees(page, "No changes yet");
  await inspect(page, "overview-empty");
  await world.cfgctl("put", "/blog/title", '"News"', "--comment=Name the blog");
  await world.put("/_cfgstore/lock/noise", "", { comment: "Noise" });
  const entries = Array.from({ length: 250 }, (_, at) => ({ key: base64(`/shop/${100 + at}`), value: base64("1.10") }));
  await world.call("history/apply", { entries }, { comment: "Import" });
  await world.put("/shop/100", MARKUP, { comment: MARKUP });
  await lists(page, [MARKUP, "Import", "Name the blog"]);
  await link(page.locator(".application-cards"), "blog").waitFor();
  // Without a user, the author is the name that the client gives itself.
  const origin = await field(page, "Revisions").getByRole("listitem").last().innerText();
  assert.equal(origin.split("somebody using").length - 1, world.name === "embedded" ? 1 : 0);

  await link(page, "All activity").click();
  await sees(page, "Who changed what");
  await fill(page, { Prefix: "/shop/" });
  await page.keyboard.press("Enter");
  await lists(page, [MARKUP, "Import"]);
  await inspect(page, "activity");
  const time = String(await page.locator("time").first().getAttribute("datetime"));
  const minute = (offset: number) => new Date(Date.parse(time) + offset * 60_000).toISOString().slice(0, 16);
  await fill(page, { From: minute(1) });
  await button(page, "Filter").click();
  await sees(page, "No change matches");
  await fill(page, { From: minute(0), Until: minute(0) });
  await button(page, "Filter").click();
  await link(page, MARKUP).click();
  await sees(page.locator("del"), "1.10");
  await sees(page.locator("ins"), MARKUP);
  await inspect(page, "revision");
  await page.goBack();
  assert.equal(await field(page, "Until").inputValue(), minute(0));
  await link(page, "Clear").click();
  await sees(page, "Name the blog");
  await link(page, "Import").click();
  await button(page, "Show more keys").click();
  await link(page, "/shop/174").waitFor();
});

test("a user with a few ranges sees only those, on every screen", { only: "cluster" }, async (task) => {
  const { world, prefix, open, inspect } = task;
  const name = "analyst";
  await world.call("auth/user/add", { name, password: passwordOf(name) });
  await world.call("auth/role/add", { name });
  await world.call("auth/user/grant", { user: name, role: name });
  const page = await open("/overview", { user: name });
  await sees(page, "You may not read any key");
  for (const perm of [
    { key: base64(`${prefix}a/`), range_end: base64(`${prefix}a0`) },
    { key: base64(`${prefix}c`) },
  ]) {
    await world.call("auth/role/grant", { name, perm });
  }
  const comments: string[] = [];
  for (let at = 0; at < 27; at++) {
    const options = { comment: `Change ${at}`, user: at === 3 ? "lead" : "author" };
    await world.put(prefix + (at % 2 ? "a/x" : "c"), String(at), options);
    comments.unshift(options.comment);
  }
  await world.put(`${prefix}cc`, "1", { comment: "Hidden" });
  const entries = ["a/x", "b", "c"].map((key) => ({ key: base64(prefix + key) }));
  await world.call("history/apply", { entries }, { comment: "Across" });
  await go(page, "/activity");
  await page.reload();
  await lists(page, ["Across", ...comments.slice(0, 24)]);
  const newest = field(page, "Revisions").getByRole("listitem").first();
  assert.deepEqual(await newest.locator(".feed-field small").allInnerTexts(), [`${prefix}a/x · Setting`, `${prefix}c · Setting`]);
  await link(page, "Older").click();
  await lists(page, comments.slice(24));
  await fill(page, { Author: "lead" });
  await page.keyboard.press("Enter");
  await lists(page, ["Change 3"]);

  // A forbidden call would appear in the browser's log.
  for (const [route, text] of Object.entries({
    "/overview": "No environments",
    "/rules?tab=schemas": "No schemas",
    "/rules?tab=protection": "No protected prefixes",
    "/rules?tab=retention": "All other keys",
    "/rules?tab=notifications": "Notifications require the root role",
    "/access?user=root": `only ${prefix}c`,
  })) {
    await go(page, route);
    await sees(page, text);
    assert.equal(await page.getByRole("main").getByRole("button").filter({ hasNotText: "Change your password" }).count(), 0, route);
  }
  await inspect(page, "own-rights");
});

test("the overview shows a silent host and an alarm", { only: "cluster", slow: true, fresh: true }, async (task) => {
  const { world, prefix, open, inspect, defer } = task;
  await world.put(`${prefix}limit`, "20", { comment: "Raise the limit" });
  const agent = await world.agent();
  defer(() => agent.kill());
  await until(async () => JSON.stringify(await world.call("hosts/list")).includes(agent.dataDir));
  const page = await open("/overview");
  await agent.kill();
  const alarm = { alarm: "NOSPACE", memberID: (await world.call("maintenance/status")).header.member_id };
  await world.call("maintenance/alarm", { ...alarm, action: "ACTIVATE" });
  await sees(page, "is out of space");
  await sees(card(page, "Hosts"), /Host \S+ is not reporting/);
  await inspect(page, "overview-trouble");
  await world.call("maintenance/alarm", { ...alarm, action: "DEACTIVATE" });
  await gone(page.getByText("is out of space"));
});
