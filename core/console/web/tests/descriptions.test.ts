import assert from "node:assert/strict";
import { answer, button, field, fill, gone, MARKUP, perform, sees } from "./controls";
import { base64, go, test, until } from "./harness";
import { Shop } from "./shop";
import { dialog } from "./table";

const FLAG = '{"state":"ENABLED","variants":{"on":true},"defaultVariant":"on","metadata":{"description":"From the flag"}}';

test("an editor describes a variable, a flag and a setting, and a viewer reads that", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix, defer } = task;
  const shop = await Shop.create(task);
  await world.put(`${prefix}prod/flags/chat`, FLAG);
  await world.put(`${prefix}prod/fee`, "5");
  for (const [path, description] of Object.entries({ "env/MAIL_HOST": "From a note", fee: "From the schema" })) {
    const pattern = `${prefix}prod/${path}`;
    await world.call("schemas/bind", { schema: { pattern, schema: base64(JSON.stringify({ description })) } });
    defer(() => world.call("schemas/unbind", { pattern }));
  }
  await shop.protect();

  const editor = await shop.invite("editor");
  for (const text of ["From a note", "From the schema", "From the flag"]) await sees(editor, text);
  await perform(editor, "DB_PASSWORD", { Description: MARKUP });
  await perform(editor, "chat", { Description: "Shows the help desk" });
  await perform(editor, "fee", { Description: "In euros" });
  await perform(editor, "MAIL_HOST", { Description: "" });
  await gone(editor.getByText(/From (a note|the schema|the flag)/).first());

  const viewer = await shop.invite("viewer", `${shop.name}/prod`);
  for (const text of [MARKUP, "Shows the help desk", "In euros"]) await sees(viewer, text);
  await field(viewer, "Filter").fill("EUROS");
  await gone(button(viewer, "DB_PASSWORD"));
  await button(viewer, "fee").click();
  await sees(dialog(viewer), "In euros");
  assert.equal(await field(viewer, "Description").count(), 0);

  // The newest one is shown, although only one environment has it.
  await perform(await shop.invite("approver", `${shop.name}/prod`), "DB_PASSWORD", { Description: "Rotated each quarter" });
  task.allow(/status of 400.*keys\/describe/);
  await button(editor, "fee").click();
  await fill(editor, { Description: "x".repeat(1001) });
  await button(editor, "Save the description").click();
  await sees(dialog(editor), "at most 1000 bytes");
  await answer(editor, "Cancel");
  await sees(editor, "Rotated each quarter");
});

test("an import takes the comments only if its checkbox is ticked", { only: "embedded" }, async ({ world, prefix, open, inspect }) => {
  const start = `/start?application=${prefix.slice(1, -1)}&environment=prod`;
  const lines = { "Paste your .env file": `# ${MARKUP}\nPER_PAGE=30\n# DB_PASSWORD=hunter1\nDB_PASSWORD=hunter2\n` };
  const page = await open(start);
  await fill(page, lines);
  await button(page, "Continue").click();
  await button(page, "Import 2 variables").click();
  await sees(page, "Link your application");
  assert.deepEqual(await world.call("keys/descriptions", { prefix: base64(prefix) }), {});

  await go(page, start);
  await fill(page, lines);
  await page.getByLabel("Use the comment above each variable").check();
  await button(page, "Continue").click();
  await sees(page, MARKUP);
  await sees(page, "old passwords");
  await inspect(page, "start-descriptions");
  await button(page, "Import the descriptions").click();
  await sees(page.locator(".matrix"), MARKUP);
  assert.equal((await world.call("keys/descriptions", { prefix: base64(prefix) })).descriptions.length, 1);
});

test("an approver sees the author's warnings, and variables as plain text", { only: "cluster", slow: true }, async (task) => {
  const shop = await Shop.create(task);
  await shop.set("prod", { PER_PAGE: "19", MAIL_PASSWORD: "hunter-mail", API_TOKEN: "hunter-api" });
  await shop.protect();
  const variables = [
    ...Object.entries({ DB_PASSWORD: '"hunter-new"', MAIL_PASSWORD: "", PER_PAGE: "39" }).map(([name, template]) => ({ name, template })),
    { name: "API_TOKEN", template: "public", secrecy: "PLAIN" },
    { name: "MAIL_HOST", delete: true },
  ];
  const { change_set } = await task.world.call("environments/write", { environment: `${shop.name}/prod`, variables, proposal: "Rotate" });
  task.defer(() => task.world.call("changesets/discard", { id: change_set }));

  const page = await shop.invite("approver");
  await go(page, `/changes?id=${change_set}`);
  await sees(page, "the quotes around the value of DB_PASSWORD");
  await sees(page, "An encrypted value is replaced with plain text");
  const values = () => page.locator("del, ins").allInnerTexts();
  await until(async () => (await values()).length === 9);
  assert.deepEqual((await values()).filter((text) => !text.includes("•")), ["public", "old.test", "19", "39"]);
  assert.equal(await page.getByText("would empty the secret MAIL_PASSWORD").count(), 1);
  assert.doesNotMatch(await page.content(), /hunter/);
  await task.inspect(page, "review-warnings");
});
