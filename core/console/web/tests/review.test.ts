import assert from "node:assert/strict";
import { headingsOfText, pathsOfJson } from "../src/lib/places";
import { pretty } from "../src/lib/values";
import { propose } from "./change-sets";
import { answer, bar, button, card, gone, insist, openKey, perform, review, sees, write } from "./controls";
import { go, test } from "./harness";
import { dialog, reviewed } from "./table";

test("lines have places", { only: "embedded" }, async () => {
  const json = pretty('{"a.b":["x:{",{"\\u00e9\\":":[]},[2]],"":{"c":1}}').split("\n");
  const paths = ["", "", ".0", ".1", '.1.é":', ".1", ".2", ".2.0", ".2", ""].map((rest) => `a\\.b${rest}`);
  assert.deepEqual(pathsOfJson(json), ["", ...paths.slice(1), "", ".c", "", ""]);
  assert.deepEqual(headingsOfText(["a:", "  b:", "# c", "    d: 1", "e: 2"]).slice(3), ["a: › b:", ""]);
  assert.deepEqual(headingsOfText(["[a]\r", "b=1\r", "[c]\r", "b=1\r"]), ["", "[a]", "", "[c]"]);
});

test("a difference names its paths, and shows hidden lines", { slow: true }, async ({ world, prefix, open, inspect }) => {
  const [key, ini] = [`${prefix}tenants`, `${prefix}pools`];
  const tenant = { host: "h", port: 1, user: "u", pool: 5, ssl: true, enabled: true };
  const tenants = { north: tenant, south: tenant, west: tenant, list: Array(400).fill(0) };
  await world.put(key, JSON.stringify(tenants));
  await world.put(ini, "[web]\na=1\n[jobs]\na=1\nb=2\nc=3\nd=4\nworkers=1\n");
  const id = await propose(world, "Turn one off", {
    [key]: JSON.stringify({ ...tenants, north: { ...tenant, added: 1 }, south: { ...tenant, enabled: false } }),
    [ini]: "[web]\na=1\n[jobs]\na=1\nb=2\nc=3\nd=4\nworkers=0\n",
  });
  const page = await open(`/changes?id=${id}`);
  await sees(card(page, ini), "[jobs]");
  const places = await card(page, key).locator(".diff-place").allInnerTexts();
  assert.deepEqual(places, ["north.added", "south.enabled", "south.enabled"]);
  await inspect(page, "difference");
  for (const lines of ["5 unchanged lines", "1 unchanged line", "300 of 409 unchanged lines", "109 unchanged lines"]) {
    await button(card(page, key), `Show ${lines}`).click();
  }
  await gone(card(page, key).locator(".diff-gap"));
  assert.equal(await card(page, key).locator(".diff-line").count(), 430);
  await world.call("changesets/discard", { id });
});

test("a key that would hide a field is refused, and is named to a reviewer", { slow: true }, async ({ world, prefix, open, inspect }) => {
  const [database, cache] = [`${prefix}database`, `${prefix}cache`];
  await world.put(database, '{"port":5432}');
  const page = await open(`/key?key=${database}.port`, { user: "author" });
  await write(page, '"high"');
  await button(bar(page), "Save").click();
  await sees(reviewed(page, `${database}.port`), `This name is a field of ${database}`);
  await inspect(page, "hidden-path");
  await answer(page, "Cancel");
  await perform(page, "Discard the draft");

  const values = { [`${database}.port`]: "1", [`${database}.bak`]: "1", [cache]: '{"ttl":1}', [`${cache}.ttl`]: "2" };
  const id = await propose(world, "New port", values);
  await go(page, `/changes?id=${id}`);
  await sees(page, `the key ${database} also has a value at port`);
  await sees(page, `the key ${cache} also has a value at ttl`);
  assert.equal(await page.getByText("hides").count(), 2);
  await inspect(page, "hidden-path-review");

  await world.call("changesets/publish", { id });
  await openKey(page, database);
  await sees(page, `the key ${database}.port hides the value at port`);
  await write(page, '{"port":5433}');
  await button(bar(page), "Save").click();
  await sees(dialog(page), `the key ${database}.port hides the value at port`);
  await answer(page, "Cancel");
  await write(page, "{}");
  await review(page);
  await reviewed(page, database).waitFor();
  await gone(dialog(page).getByText("hides"));
});

test("Save refuses as cfgctl does, until the user insists", async ({ world, prefix, open, inspect }) => {
  const [key, before, after] = [`${prefix}env`, '{"A":"1"}', '{"A":"1","HTTP_TIMEOUT":"30"}'];
  await world.put(key, before);
  const page = await open(`/key?key=${key}`, { user: "author" });
  await write(page, after);
  await button(bar(page), "Save").click();
  await sees(dialog(page), `if cfgstore.env lists ${key}`);
  await button(dialog(page), "Save 1 change").click();
  await button(dialog(page), "Propose 1 change").click();
  await inspect(page, "warning");
  assert.equal(await world.get(key), before);
  await insist(page);
  await answer(page);
  assert.equal(await world.get(key), after);
});
