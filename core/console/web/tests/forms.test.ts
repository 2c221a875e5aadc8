import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import type { Locator, Page } from "playwright-core";
import { toBytes } from "../src/lib/bytes";
import { compact } from "../src/lib/values";
import { changesOf, describe, flatten, readFields } from "../src/screens/key/form/fields";
import {
  append,
  find,
  type Json,
  parseJson,
  remove,
  replace,
  respell,
  retype,
  shownText,
} from "../src/screens/key/form/json";
import { valueOfKind } from "../src/screens/key/form/kinds";
import { readNumber } from "../src/screens/key/form/numbers";
import { Shape } from "../src/screens/key/form/shape";
import { NEW_PLAN, planOf } from "../src/screens/release/plan";
import {
  answer,
  button,
  cannotSave,
  discard,
  draftIsStored,
  editor,
  entry,
  field,
  fill,
  link,
  MARKUP,
  openKey,
  resolve,
  review,
  save,
  saveDespite,
  sees,
  storage,
  write,
} from "./controls";
import { base64, go, type Task, temporaryDirectory, test, until } from "./harness";
import { placesIn, RandomDocuments } from "./random-documents";

const ONCE = { only: "embedded" } as const;
const SLOW = { ...ONCE, slow: true };
const FORMS = { forms: true };

const SHIPPING = {
  title: "Shipping",
  type: "object",
  required: ["fee", "carrier", "express", "zones"],
  properties: {
    fee: { $ref: "#/$defs/money", title: "Shipping fee", description: "In euros, for each order." },
    free_from: { $ref: "#/$defs/money", title: "Free shipping from", description: MARKUP, default: 50 },
    carrier: {
      title: "Carrier",
      oneOf: [
        { const: "post", title: "Post" },
        { const: "courier", title: MARKUP },
      ],
    },
    express: { type: "boolean", title: "Offer express delivery" },
    zones: {
      type: "array",
      title: "Zones",
      items: {
        title: "Zone",
        required: ["country"],
        properties: { country: { type: "string" }, days: { type: "integer" } },
      },
    },
  },
  $defs: { money: { type: "number", minimum: 0, maximum: 500 } },
};
const STORED =
  '{"id":12345678901234567890,"fee":4.90,"carrier":"post","express":false,"zones":[{"country":"DE","days":2},{"country":"AT","days":3}]}';

async function bind({ world, defer }: Task, pattern: string, schema: object): Promise<void> {
  await world.call("schemas/bind", { schema: { pattern, schema: base64(JSON.stringify(schema)) } });
  defer(() => world.call("schemas/unbind", { pattern }));
}

const row = (page: Page, pointer: string) =>
  page.locator(`[data-pointer="${pointer.replace(/[^\w/]/g, (each) => `\\${each.charCodeAt(0).toString(16)} `)}"]`);
const view = (page: Page, name: string) => page.getByRole("radio", { name }).check();
const hasFocus = (locator: Locator) => until(() => locator.evaluate((element) => element === document.activeElement));
const fieldsOf = (text: string, schema = "{}") =>
  readFields(toBytes("/key"), text, Shape.of([{ pattern: "*", schema: toBytes(schema), sealed: false }]));

test("a number is read as people type it, or refused", ONCE, async () => {
  const read = {
    "5,90": "5.90",
    " 0,125": "0.125",
    "1234,567": "1234.567",
    "1,0000": "1.0000",
    ",5": "0.5",
    "5,": "5",
    "−07": "-7",
    "+1.10e3": "1.10e3",
    "0.125": "0.125",
    "12345678901234567890": "12345678901234567890",
  };
  for (const [typed, raw] of Object.entries(read)) assert.equal(readNumber(typed).raw, raw, typed);
  for (const typed of ["1,000", "-25,500", "1.000", "12.500", "1.125"]) {
    const [, thousands, decimals] = /Type (\S+) if .* or (\S+) if/.exec(readNumber(typed, { stored: "5" }).problem ?? "") ?? [];
    assert.equal(readNumber(thousands).raw, typed.replace(/[.,]/, ""));
    assert.equal(Number(readNumber(decimals).raw), Number(typed.replace(",", ".")));
  }
  assert.equal(readNumber("1.500", { stored: "1.459" }).raw, "1.500");
  const whole = { "20,0": "20", "20,00": "20", "1e3": "1000", "-1.5E+1": "-15", "200e-2": "2", "-0e999999999": "0" };
  for (const [typed, raw] of Object.entries(whole))
    for (const field of [{ integer: true }, { stored: "7" }]) assert.equal(readNumber(typed, field).raw, raw, typed);
  assert.equal(readNumber("20,00", { stored: "4.90" }).raw, "20.00");
  for (const typed of ["20,5", "1e-3"]) assert.match(readNumber(typed, { stored: "7" }).note ?? "", /becomes a decimal/);
  assert.equal(readNumber("9223372036854775807").note, "");
  assert.match(readNumber("9223372036854775808").note ?? "", /too large/);
  for (const typed of ["1,000.50", "1.000,50", "1 000", "1'000", "1,000,000"])
    assert.match(readNumber(typed).problem ?? "", /thousands separators/);
  for (const typed of ["", "-", ",", "5 €", "0x10", "e5", "1e", "NaN", "1e999"])
    assert.ok(readNumber(typed).problem, typed);
});

test("an edit of random text changes only its own range", ONCE, async () => {
  const random = new RandomDocuments(1);
  for (let round = 0; round < 800; round++) {
    const [tree, print] = [random.tree(), random.printer()];
    const [text, places] = [print(tree), placesIn(tree)];
    const root = parseJson(text) as Json;
    assert.equal(flatten(fieldsOf(text) as never).length, places.length + 1, text);
    if (!places.length) continue;
    const { pointer, parent, index } = random.pick(places);
    const [json, around] = [pointer, pointer.replace(/\/[^/]*$/, "")].map((each) => find(root, each) as Json);
    if (json.type === "string") {
      const typed = [...shownText(json)];
      assert.equal(retype(json, typed.join("")), json.raw);
      typed.splice(random.below(typed.length + 1), random.below(2), random.pick(["😁", '"', "x"]));
      assert.equal(
        shownText(parseJson(toBytesAndBack(retype(json, typed.join("")))) as Json),
        typed.join(""),
        json.raw,
      );
    }
    const edits = [
      () => [replace(text, json, "7.70"), parent.parts.splice(index, 1, [parent.parts[index][0], { raw: "7.70" }])],
      () => [remove(text, around, json), parent.parts.splice(index, 1)],
      () => [append(text, around, "new", "7.70"), parent.parts.push(["new", { raw: "7.70" }])],
    ];
    const edited = random.pick(edits)()[0] as string;
    assert.equal(edited, print(tree));
    assert.notEqual(changesOf(fieldsOf(text), fieldsOf(edited))?.length, 0, "a reviewer must see the change");
  }
});

/** A lone surrogate outside an escape would not survive this. */
const toBytesAndBack = (text: string) => Buffer.from(text).toString();

for (const [seed, rounds] of [
  [2, 5],
  [3, 60],
] as const) {
  test(`${rounds} random documents keep their untouched values`, SLOW, async ({ world, prefix, open }) => {
    const [random, page] = [new RandomDocuments(seed), await open("/keys", FORMS)];
    for (let round = 0; round < rounds; ) {
      const [tree, print] = [random.tree(), random.printer()];
      const places = placesIn(tree).filter(({ tree }) => "raw" in tree && tree.raw !== "null");
      if (!places.length) continue;
      const key = prefix + round++;
      await world.put(key, print(tree));
      await openKey(page, key);
      const { pointer, tree: leaf, parent, index } = random.pick(places);
      const control = row(page, pointer).locator("input, textarea, [role=switch]");
      assert.ok("raw" in leaf);
      if (parent.list && random.below(2)) {
        await row(page, pointer).getByRole("button", { name: "Remove" }).click();
        parent.parts.splice(index, 1);
      } else if (leaf.raw.startsWith('"')) {
        await control.press("Control+End");
        await page.keyboard.insertText('ü"');
        leaf.raw = `${leaf.raw.slice(0, -1)}ü\\""`;
      } else if (/\d/.test(leaf.raw)) {
        await control.fill("7,70");
        leaf.raw = "7.70";
      } else {
        await control.click();
        leaf.raw = String(leaf.raw === "false");
      }
      await review(page);
      await answer(page);
      assert.equal(await world.get(key), print(tree));
    }
  });
}

test("schemas give labels, choices and new values, and cannot hang the form", ONCE, async () => {
  const schema = `{"$ref":"#/$defs/a%20b","required":["next"],"$defs":{"a b":{"allOf":[{"$ref":"#"}],"properties":{
    "next":{"$ref":"#"},"never":false,"min":{"$ref":"#/$defs/n"},"max":{"$ref":"#/$defs/n"},
    "id":{"enum":[12345678901234567890,1.10]},"note":{"anyOf":[{"type":"string"},{"type":"null"}]}}},
    "n":{"title":"Size","type":"integer","minimum":2,"maximum":9,"exclusiveMaximum":true}}}`;
  const fields = fieldsOf('{"freeFrom":1,"en_GB":1}', schema)?.fields ?? [];
  assert.deepEqual(
    fields.map(({ label, shape }) => `${label}=${shape.blank()}`),
    [
      'Next={"next":{}}',
      "Size (min)=2",
      "Size (max)=2",
      "Id=12345678901234567890",
      'Note=""',
      "Free from=undefined",
      "en_GB=undefined",
    ],
  );
  assert.equal(fields[1].shape.bounds, "a whole number, at least 2, less than 9");
  assert.deepEqual([fields[0].shape.isUnsigned, fields[1].shape.isUnsigned], [false, true]);
  assert.ok(fields[4].shape.isNullable);
  const many = (length: number) => Array.from({ length }, (_, at) => ({ const: at }));
  for (const keyword of ["enum", "oneOf"]) {
    const shapes = (length: number) =>
      fieldsOf('{"a":1,"b":2}', JSON.stringify({ additionalProperties: { [keyword]: many(length) } }))?.fields ?? [];
    const [a, b] = shapes(1000);
    assert.deepEqual([a.shape.choices.length, a.shape === b.shape, shapes(1001)[0].shape.choices], [1000, true, []]);
  }
  assert.equal(fieldsOf("[".repeat(50_000) + "]".repeat(50_000)), undefined);
  assert.equal(fieldsOf(JSON.stringify(Array(10_000).fill(0))), undefined);
});

test("a list of changed fields hides nothing, and a merge keeps the spelling", ONCE, async () => {
  const changes = (before: string, after: string) =>
    changesOf(fieldsOf(before), fieldsOf(after))?.map((change) =>
      [change.before, change.after].map((each) => each?.json && `${each.pointer} ${describe(each.json)}`).join(" > "),
    );
  assert.deepEqual(changes('{"a":5,"b":[1,2,3],"c":{}}', '{"a":"5","b":[2,3],"c":{"d":true}}'), [
    "/a 5 > /a “5”",
    "/b/0 1 > ",
    " > /c/d On",
  ]);
  assert.deepEqual(changes("[1,2,3,4]", "[2,7,4,5]"), ["/0 1 > ", "/2 3 > /1 7", " > /3 5"]);
  assert.deepEqual(changes('{"a":{"0":1}}', '{"a":[1]}'), ["/a/0 1 > ", " > /a/0 1"]);
  assert.equal(changes('{"a":1,"b":1}', '{"b":1,"a":2}'), undefined);
  assert.equal(changes('{"a":1}', '{"a":2,"a":1}'), undefined);
  const [merged, ...versions] = [
    '{"a":"/","b":2,"c":["é"],"d":1}',
    '{\n\t"a": "\\/",\n\t"b": 2,\n\t"c": []\n}',
    '{\n\t"a": "/",\n\t"c": [ "\\u00e9" ],\n\t"d": 1\n}',
  ].map((text) => parseJson(text) as Json);
  assert.equal(respell(merged, versions), '{\n\t"a": "\\/",\n\t"b": 2,\n\t"c": [ "\\u00e9" ],\n\t"d": 1\n}');
});

test("a fee is found, changed and drafted with the keyboard, without JSON", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix, inspect } = task;
  const key = `${prefix}delivery`;
  await world.put(key, STORED);
  await world.put(`/private${key}`, STORED);
  await bind(task, `${prefix}*`, SHIPPING);
  await bind(task, `/private${key}`, SHIPPING);
  const page = await task.open("/keys", { ...FORMS, user: "author" });
  const { keyboard } = page;
  const dialog = page.getByRole("dialog");
  async function tabTo(target: Locator) {
    await target.waitFor();
    for (let left = 40; !(await target.evaluate((element) => element === document.activeElement)); left--) {
      assert.ok(left, "Tab does not reach the control");
      await keyboard.press("Tab");
    }
  }
  await page.getByRole("searchbox").waitFor();
  await keyboard.type("/shipping FEE");
  // The user may not read the other key.
  await sees(page, /^1 match$/);
  await tabTo(entry(page, `${key} Shipping fee`));
  await keyboard.press("Enter");
  await sees(page.locator("h1"), /^Shipping$/);

  await tabTo(field(page, "Shipping fee"));
  await sees(row(page, "/fee"), "At least 0, at most 500.");
  await keyboard.type("1,000");
  await sees(row(page, "/fee"), "The comma is ambiguous");
  await keyboard.press("Control+s");
  await sees(dialog, "A field has an invalid number");
  assert.ok(await dialog.locator("[type=submit]").isDisabled());
  await keyboard.press("Escape");
  await hasFocus(field(page, "Shipping fee"));
  // Entering the field again selects its text.
  await keyboard.press("Shift+Tab");
  await keyboard.press("Tab");
  await keyboard.type("590");
  await sees(row(page, "/fee"), "Must be at most 500.");
  await sees(row(page, "/free_from"), MARKUP);
  await inspect(page, "form-error");
  await keyboard.press("Control+a");
  await keyboard.type("5,90");
  await sees(page, "Fits the schema");
  await keyboard.press("Enter");
  await hasFocus(button(page, "Save"));
  await keyboard.press("Enter");
  await sees(page, /^Saved/);
  assert.equal(await world.get(key), STORED.replace("4.90", "5.90"));

  await go(page, "/keys");
  await openKey(page, key);
  await tabTo(button(page, "Set: Free shipping from"));
  await keyboard.press("Enter");
  await hasFocus(field(page, "Free shipping from"));
  await keyboard.type("60");
  await tabTo(page.getByRole("combobox", { name: "Carrier" }));
  await keyboard.press("ArrowDown");
  await keyboard.press("Tab");
  await keyboard.press("Space");
  await tabTo(button(page, "Remove item: Zone 1"));
  await keyboard.press("Enter");
  await tabTo(button(page, "Add: Zones"));
  await keyboard.press("Enter");
  await keyboard.type("CH");
  await keyboard.press("Tab");
  await keyboard.type("5,0");
  await sees(page, "Fits the schema");
  await inspect(page, "form");
  await keyboard.press("Control+s");
  await sees(dialog.locator("li", { hasText: "Offer express delivery" }).locator("ins"), "On");
  await sees(dialog.locator("ins"), `${MARKUP} (“courier”)`);
  assert.doesNotMatch(await page.getByRole("main").innerText(), /[{}]|":/);
  await inspect(page, "form-draft");
  await button(page, "Show as JSON").click();
  await sees(page.locator("ins"), '"free_from": 60');
  await tabTo(button(page, "Save 1 change"));
  await keyboard.press("Enter");
  await sees(page, /^Saved/);
  const zones = '"zones":[{"country":"AT","days":3},{"country":"CH","days":5}]';
  assert.equal(
    await world.get(key),
    `{"id":12345678901234567890,"fee":5.90,"carrier":"courier","express":true,${zones},"free_from":60}`,
  );

  const viewer = await task.open(`/key?key=${key}`, { ...FORMS, user: "viewer" });
  assert.ok(await field(viewer, "Shipping fee").isDisabled());
  assert.equal(await viewer.getByRole("main").getByRole("button").count(), 0);
});

test("both views share one edit, and an invalid number follows its field", SLOW, async ({ world, prefix, open }) => {
  const key = `${prefix}limits`;
  await world.put(key, '{"sizes":[1,2,3],"name":"a"}');
  await world.put(`${prefix}odd`, '{"name":"a","twice":{"x":1,"x":2}}');
  const page = await open(`/key?key=${prefix}odd`, FORMS);
  await field(page, "Name").fill("typed");
  await button(row(page, "/twice"), "Show as JSON").click();
  await sees(editor(page), '"typed"');
  await discard(page);

  await openKey(page, key);
  await field(page, "Name").fill("typed");
  await field(page, "Item 3").fill("many");
  await button(page, "Remove: Item 1").click();
  await draftIsStored(page);
  await page.reload();
  await sees(row(page, "/sizes/1"), "Enter a number");
  await view(page, "JSON");
  await sees(editor(page), '"typed"');
  await write(page, '"first":1,', ["Control+Home", "ArrowRight"]);
  await sees(editor(page), "first");
  await sees(page, "sizes.1: the form has “many” here");
  await cannotSave(page, "A field has an invalid number");
  await write(page, "{");
  assert.ok(await page.getByRole("radio", { name: "Form" }).isDisabled());
  await write(page, '{"name":"from JSON","sizes":[]}');
  await view(page, "Form");
  assert.equal(await field(page, "Name").inputValue(), "from JSON");
  await button(page, "Add number: Sizes").click();
  await save(page);
  assert.equal(await world.get(key), '{"name":"from JSON","sizes":[0]}');
  await view(page, "JSON");
  await page.reload();
  await editor(page).waitFor();
});

test(
  "a form of 1,000 fields has a search, shows every error, and keeps Save in view on a phone",
  SLOW,
  async (task) => {
    const key = `${task.prefix}prices`;
    const prices = Object.fromEntries(Array.from({ length: 1000 }, (_, at) => [`article_${at}`, at]));
    await task.world.put(key, JSON.stringify(prices));
    await bind(task, key, { additionalProperties: { minimum: 0 } });
    const page = await task.open(`/key?key=${key}`, FORMS);
    await page.setViewportSize({ width: 375, height: 740 });
    await field(page, "Article 50").fill("0,5");
    assert.equal(await page.locator(".form-row").count(), 100);
    const box = await button(page, "Save").boundingBox();
    assert.ok(box && box.y > 0 && box.y + box.height <= 740);
    await field(page, "Find a field").fill("article 987");
    await field(page, "Article 987").fill("-1");
    await field(page, "Find a field").fill("");
    await button(page, "Fix 1 error first").click();
    await hasFocus(field(page, "Article 987"));
    await page.keyboard.press("Control+a");
    await page.keyboard.type("19,99");
    await sees(page, "Fits the schema");
    await button(page, "Show more (900 left)").click();
    await button(page, "Show more (700 left)").click();
    await field(page, "Article 899").fill("1");
    await saveDespite(page, "from an integer to a float");
    assert.equal(
      await task.world.get(key),
      JSON.stringify({ ...prices, article_50: 0.5, article_899: 1, article_987: 19.99 }),
    );
  },
);

test("two editors keep each other's fields", { world: "cluster" }, async ({ world, prefix, open, inspect }) => {
  const key = `${prefix}pricing`;
  const text = (shipping: string, express: string, currency = "EUR") =>
    `{\n    "shipping": ${shipping},\n    "url": "a\\/b",\n    "express": ${express},\n    "currency": "${currency}"\n}\n`;
  await world.put(key, text("4", "9"));
  const page = await open(`/key?key=${key}`, { ...FORMS, user: "author" });
  await field(page, "Shipping").fill("5,50");
  await world.put(key, text("4", "12.0"));
  await button(page, "Save").click();
  await sees(page.getByRole("figure", { name: "Changed since then" }).locator("ins"), "12.0");
  assert.ok(await page.locator("dialog [type=submit]").isDisabled());
  await inspect(page, "form-merge");
  await button(page, "Merge both changes").click();
  await answer(page);
  assert.equal(await world.get(key), text("5.50", "12.0"));

  await field(page, "Shipping").fill("6");
  await world.put(key, text("7", "12.0", "CHF"));
  await resolve(page, "Keep my version");
  assert.equal(await world.get(key), text("6", "12.0", "CHF"));

  const revision = await world.put(key, '{"sizes":[1,2],"limit":3}');
  await field(page, "Item 2").fill("many");
  await field(page, "Limit").fill("few");
  await world.put(key, '{"sizes":[0,1,2],"limit":3}');
  // A merge would move the items, so what is typed there must be corrected before.
  await button(page, "Review both changes").click();
  await sees(page.getByRole("dialog"), "A field has an invalid number");
  assert.equal(await button(page, "Merge both changes").count(), 0);
  await answer(page, "Cancel");
  await field(page, "Item 2").fill("2");
  await button(page, "Fix 1 error first").waitFor();
  await field(page, "Limit").fill("20,5");
  await sees(row(page, "/limit"), "becomes a decimal");
  await field(page, "Limit").fill("20,0");
  await resolve(page, "Merge both changes");
  assert.equal(await world.get(key), '{"sizes":[0,1,2],"limit":20}');

  for (const past of [`/key?key=${key}&tab=history`, `/keys?prefix=${prefix}&view=rollback&revision=${revision}`]) {
    await go(page, past);
    await sees(page.locator(".field-changes"), "Limit");
    assert.doesNotMatch(await page.getByRole("main").innerText(), /[{}]|":/);
    await inspect(page, past.includes("history") ? "form-history" : "form-rollback");
  }
});

test("a flag opens in its editor, where a merge does not turn it on again", ONCE, async ({ world, prefix, open }) => {
  const key = `${prefix}flags/pay`;
  await world.cfgctl("flag", "init", key, "--share=10%");
  const page = await open(`/key?key=${key}`, FORMS);
  const percentage = page.getByRole("textbox", { name: /share|percentage/i }).or(page.getByRole("spinbutton"));
  async function type(text: string) {
    await percentage.fill(text);
    await sees(page.getByRole("status"), `${text}%`);
  }
  await type("20");
  await world.cfgctl("flag", "set", key, "--off");
  await resolve(page, "Merge both changes");
  assert.match(compact((await world.get(key)) ?? ""), /"cfgstore-off".*20/);

  // A mix of two rules could reach users whom neither editor meant.
  await type("30");
  await world.cfgctl("flag", "set", key, "--add-user=u1");
  await resolve(page, "Keep my version");
  assert.match(compact((await world.get(key)) ?? ""), /^(?!.*u1).*"cfgstore-off".*30/);
});

test("the console and cfgctl draft the same schema, and find the same labels", async (task) => {
  const { world, prefix } = task;
  const key = `${prefix}shipping`;
  await world.put(key, '{"fee":5,"2":"hunter2","zones":[]}');
  const drafted = compact(await world.cfgctl("schema", "infer", key));
  assert.equal(
    drafted,
    '{"type":"object","properties":{"fee":{"type":"number"},"2":{"type":"string"},"zones":{"type":["array","object"]}}}',
  );
  const page = await task.open(`/key?key=${key}`, FORMS);
  await button(page, "Create a schema…").click();
  await page.getByRole("dialog").waitFor();
  await task.inspect(page, "form-schema");
  await answer(page);
  task.defer(() => world.call("schemas/unbind", { pattern: key }));
  await link(page, `Schema ${key}`).waitFor();
  assert.ok((await world.cfgctl("schema", "list")).includes(`${key}\t${drafted}`));
  await world.cfgctl("set", `${key}.fee`, "5.9");
  await assert.rejects(world.cfgctl("set", `${key}.fee`, '"free"'), /must be a number/);
  await assert.rejects(world.cfgctl("schema", "infer", `${key}.fee`), /is a path/);

  await world.put(`${prefix}star*`, '{"fee":5}');
  await openKey(page, `${prefix}star*`);
  await sees(page.locator("h1"), "star*");
  await field(page, "Fee").waitFor();
  assert.equal(await button(page, "Create a schema…").count(), 0);

  for (const name of ["a", "b/deep", "c"]) await world.put(`${prefix}rates/${name}`, "{}");
  for (const name of ["p", "z"]) await world.put(prefix + name, '"in euros"');
  await bind(task, `${prefix}rates/*`, { properties: { fee: { description: "In Euros" } } });
  await bind(task, `${prefix}rates`, { title: "Euros of a key that does not exist" });
  const search = async (...flags: string[]) =>
    (await world.cfgctl("search", "euros", `--prefix=${prefix}`, ...flags)).replaceAll(prefix, "");
  const names = async (...flags: string[]) => (await search(...flags)).match(/^\S+/gm);
  assert.deepEqual(await names(), ["p", "z"]);
  assert.deepEqual(await names("--schemas"), ["p", "rates/a", "rates/b/deep", "rates/c", "z"]);
  assert.deepEqual(await names("--schemas", "-s"), ["p", "z"]);
  assert.match(await search("--schemas"), /^rates\/a {2}fee \(In Euros\)$/m);
  const { more, matches } = JSON.parse(await search("--schemas", "--limit=2", "--json"));
  assert.deepEqual([more, matches.length, matches[1].in_schema], [true, 2, { path: "fee", text: "In Euros" }]);
  await go(page, `/keys?prefix=${prefix}&q=euros`);
  await sees(page, /^5 matches$/);
  await entry(page, "rates/b/deep In Euros").waitFor();
});

test("a secret is edited and merged in the form, and gives no schema", SLOW, async ({ world, prefix, open, defer }) => {
  const key = `${prefix}database`;
  const file = `${temporaryDirectory()}/keys.json`;
  const keyring = `--keyring=${file}`;
  await world.cfgctl(keyring, "keys", "new", "--pattern", `${prefix}*`);
  await world.cfgctl(keyring, "put", key, '{"password":"hunter2","port":1}');
  for (const flags of [[], [keyring]])
    await assert.rejects(world.cfgctl(...flags, "schema", "infer", key), /encrypted secret/);
  const ui = world.ui([keyring]);
  defer(() => ui.kill());
  const page = await open(`/key?key=${key}`, { ...FORMS, address: await ui.address() });
  await button(page, "Reveal").click();
  await field(page, "Password").fill("hunter3");
  assert.equal(await button(page, "Create a schema…").count(), 0);
  await world.cfgctl(keyring, "put", key, '{"password":"hunter2","port":2}');
  await button(await review(page), "Merge both changes").click();
  await draftIsStored(page);
  assert.doesNotMatch(await storage(page), /hunter/);
  await answer(page);
  assert.match((await world.get(key)) ?? "", /^\{"\$sealed"/);
  assert.equal(compact(await world.cfgctl(keyring, "get", key)), '{"password":"hunter3","port":2}');

  // Somebody encrypts a key that this keyring's patterns do not cover, while a plain edit is in the draft.
  const late = `/late${key}`;
  await world.put(late, '{"user":"a","password":""}');
  await openKey(page, late);
  await field(page, "User").fill("b");
  const wider = `${temporaryDirectory()}/keys.json`;
  writeFileSync(wider, JSON.stringify({ ...JSON.parse(readFileSync(file, "utf8")), patterns: [late] }), { mode: 0o600 });
  await world.cfgctl(`--keyring=${wider}`, "put", late, '{"user":"a","password":"hunter4"}');
  await button(await review(page), "Merge both changes").click();
  await sees(page.getByRole("alert"), "would replace an encrypted value");
  assert.ok(await page.locator("dialog [type=submit]").isDisabled());
  assert.doesNotMatch(await storage(page), /hunter/);
  assert.match((await world.get(late)) ?? "", /^\{"\$sealed"/);
});

const discount = (name: string, title: string) => ({
  required: ["kind", name],
  properties: { kind: { const: name }, [name]: { type: "number", title, default: 5 }, code: { type: "string" } },
});
const DISCOUNT = { oneOf: [discount("percent", "Share of the price"), discount("fixed", "Euros off")] };

test("alternatives are offered if a value tells them apart", ONCE, async () => {
  const kinds = (schema: object) => fieldsOf("1", JSON.stringify(schema))?.kinds?.map((kind) => valueOfKind(kind));
  assert.deepEqual(kinds(DISCOUNT), ['{"kind":"percent","percent":5}', '{"kind":"fixed","fixed":5}']);
  assert.deepEqual(kinds({ anyOf: [{ const: "auto" }, { type: "integer" }, { type: "null" }] }), ['"auto"', "0"]);
  assert.deepEqual(kinds({ oneOf: [{ type: "string" }, { properties: { not: { $ref: "#" } } }] }), ['""', '{"not":null}']);
  assert.deepEqual(kinds({ anyOf: [{ required: ["mail"] }, { required: ["phone"] }] }), []);
  assert.deepEqual(kinds({ oneOf: [{ type: "integer", maximum: 5 }, { type: "integer", minimum: 9 }] }), []);
});

test("a decimal comma is understood outside the form", ONCE, async () => {
  const plan = planOf({ ...NEW_PLAN, steps: "0,5%,users:2,5 %, label:rack=1,10%,100%", slow: "1,5s", maxErrors: "2,5%" });
  assert.deepEqual(plan.steps, ["0.5%", "users:2.5%", "label:rack=1", "10%", "100%"]);
  assert.deepEqual([plan.slow_ms, plan.max_errors], [1500n, 0.025]);
  assert.throws(() => planOf({ ...NEW_PLAN, slow: "1,500ms" }), /is not/);
});

test("the form has alternatives, patterns, defaults and null, and keeps pasted lines", ONCE, async (task) => {
  const key = `${task.prefix}offer`;
  const rest = { id: "a1", countries: ["DE", "AT"] };
  const before = { ca: "", limit: 50, days: 7, discount: { kind: "percent", percent: 9, code: "X" }, rates: { DE: 19 } };
  await task.world.put(key, JSON.stringify({ ...before, ...rest }));
  const rates = { patternProperties: { "^[A-Z]{2}$": { title: "Rate", type: "number" } }, additionalProperties: false };
  const limit = { type: ["integer", "null"] };
  await bind(task, key, { properties: { id: { readOnly: true }, limit, days: { default: 14 }, discount: DISCOUNT, rates } });
  const page = await task.open(`/keys?prefix=${task.prefix}`, FORMS);
  await entry(page, "Id: a1 · Limit: 50").click();
  assert.ok(await field(page, "Id").isDisabled());
  await field(page, "Ca").focus();
  await page.keyboard.insertText("BEGIN\nEND\n");
  await button(page, "Clear: Limit").click();
  await button(page, "Use default: Days").click();
  await field(page, "Type: Discount").selectOption("Fixed");
  await field(page, "Euros off").fill("2,5");
  await field(page, "New name: Rates").fill("Austria");
  await sees(page, "does not allow this name");
  await field(page, "New name: Rates").fill("AT");
  await button(page, "Add: Rates").click();
  await field(page, "Rate (AT)").fill("20");
  await button(page, "Remove: Rate (DE)").click();
  await task.inspect(page, "form-alternatives");
  await saveDespite(page, "from a number to null");
  const after = { ca: "BEGIN\nEND\n", limit: null, days: 14, discount: { kind: "fixed", fixed: 2.5, code: "X" } };
  assert.equal(await task.world.get(key), JSON.stringify({ ...after, rates: { AT: 20 }, ...rest }));
});

test("a first value needs no JSON", SLOW, async ({ world, prefix, open }) => {
  const page = await open(`/key?key=${prefix}name`, FORMS);
  for (const [typed, note] of Object.entries({ "0,07": "the number 0.07", "01234": "saved as text", "{a": "not JSON" })) {
    await editor(page).fill(typed);
    await sees(page, note);
  }
  await field(page, "Keep it as text").check();
  await sees(page, "saved as text");
  await discard(page);
  await editor(page).fill("My shop");
  await save(page);
  assert.equal(await world.get(`${prefix}name`), '"My shop"');
  assert.equal(await field(page, "Name").inputValue(), "My shop");
});

test("a flag takes decimal commas", SLOW, async ({ world, prefix, open }) => {
  const key = `${prefix}flags/pay`;
  await world.cfgctl("flag", "init", key, "--percentage=10%", "--when=total > 5");
  const page = await open(`/key?key=${prefix}flags/pay`);
  await fill(page, { Percentage: "2,5", Value: "49,5" });
  await sees(page, "2.5% of those with total > 49.5");
  await save(page);
  assert.match(await world.cfgctl("flag", "list", prefix), /2\.5% of those with total > 49\.5/);
});
