import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { answer, button, discard, draftIsStored, editor, gone, openKey, review, save, storage, unsaved, write } from "./controls";
import { go, test, until } from "./harness";

test("an edit keeps the line ends and the layout", { slow: true }, async ({ world, prefix, open }) => {
  const page = await open("/keys");
  const press = (keys: string) => async () => {
    for (const key of ["Control+Home", ...keys.split(" ")]) await editor(page).press(key);
  };
  const toggled = (keys: string) => async () => {
    for (let times = 0; times < 2; times++) await page.getByLabel("Plain text").click();
    await gone(unsaved(page));
    await press(keys)();
  };
  async function repair() {
    await page.getByLabel("Plain text").uncheck();
    await button(page, "Line 4 is not JSON: invalid symbol").click();
    await page.keyboard.type("2");
  }
  const cases: [string, () => Promise<void>, string][] = [
    ["a=1\r\nb=2\r\n", press("End 0 Enter c"), "a=10\r\nc\r\nb=2\r\n"],
    ["a\r\nb\nc\rd\r\ne", press("ArrowDown Backspace End 1 ArrowDown End 2"), "ab1\nc2\rd\r\ne"],
    ["a\r\nb\r\n", () => write(page, "c\nd\r\ne\n"), "c\r\nd\r\ne\r\n"],
    ['{"a":1}\r\n', () => button(page, "Indent").click(), '{\r\n  "a": 1\r\n}\r\n'],
    ['{\n    "a": 1\n}', toggled("ArrowDown End 0"), '{\n    "a": 10\n}'],
    ['{"a":1}', toggled("ArrowDown End 0"), '{"a":10}'],
    ["[\r\n\r\n\t1,\r\n\tx\r\n]", repair, "[\r\n\r\n\t1,\r\n\t2\r\n]"],
  ];
  for (const [at, [before, edit, after]] of cases.entries()) {
    await world.put(prefix + at, before);
    await openKey(page, prefix + at);
    await edit();
    await review(page);
    await answer(page);
    assert.equal(await world.get(prefix + at), after);
  }
});

test("a long text is saved with its last keystroke, and its stored value is checked once", { slow: true }, async ({ world, prefix, open }) => {
  const text = "fine green linen\n".repeat(4000);
  await world.put(`${prefix}long`, text);
  const page = await open(`/key?key=${prefix}long`);
  const checked: string[] = [];
  page.on("request", (request) => {
    if (!request.url().endsWith("/console/documents")) return;
    for (const [, value] of request.postDataJSON().exposes ?? []) checked.push(value);
  });

  await write(page, "first ", ["Control+Home"]);
  await draftIsStored(page);
  await page.keyboard.insertText("second ");
  await until(async () => (await storage(page)).includes("first second "));
  assert.equal(checked.filter((value) => value === text).length, 1);

  // From now on no pause in the typing ends by itself.
  await page.evaluate("const wait = setTimeout; setTimeout = (run, ms, ...rest) => (ms === 200 ? 0 : wait(run, ms, ...rest)); 0");
  await page.keyboard.insertText("third ");
  await save(page);
  assert.equal(await world.get(`${prefix}long`), `first second third ${text}`);
});

test("the browser asks before it leaves unsaved work", async ({ prefix, open }) => {
  const asks = (page: Page) => page.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));
  const page = await open("/rules?tab=schemas");
  assert.equal(await asks(page), false);
  await button(page, "Add a schema").first().click();
  assert.equal(await asks(page), true);
  await button(page, "Cancel").click();
  await go(page, `/key?key=${prefix}a`);
  assert.equal(await asks(page), false);
  await write(page, "1");
  assert.equal(await asks(page), true);
  // After a refused `page.close`, Playwright could never close the tab.
  const session = await page.context().newCDPSession(page);
  const [question] = await Promise.all([page.waitForEvent("dialog"), session.send("Page.close")]);
  await question.dismiss();
  await discard(page);
  assert.equal(await asks(page), false);
});
