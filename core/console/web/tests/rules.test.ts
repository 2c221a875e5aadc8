import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { answer, button, field, fill, gone, link, MARKUP, perform, row, sees, storage } from "./controls";
import { base64, type Task, test, until } from "./harness";

/** Starts a webhook that responds with `status`, and records the URLs of the requests that it accepts. */
async function receiver({ defer }: Task, status: number) {
  const hook = { status, host: "", accepted: [] as unknown[] };
  const server = createServer((request, response) => {
    if (hook.status === 200) hook.accepted.push(request.url);
    request.resume().on("end", () => response.writeHead(hook.status).end());
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  defer(() => server.close().closeAllConnections());
  hook.host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return hook;
}

test("schemas, protection and retention are set and removed", async (task) => {
  const { world, prefix: own, open, allow, inspect, defer } = task;
  const prefix = `${own}${MARKUP}/`;
  const [key, pattern] = [`${prefix}port`, `${prefix}*`];
  await world.put(key, '"high"');
  const page = await open("/rules");
  await button(page, "Add a schema").click();
  await fill(page, { Pattern: pattern });
  await page.getByRole("textbox", { name: "JSON Schema" }).press("Control+a");
  await page.keyboard.insertText('{"type": "integer", "maximum": 9007199254740993, "minimun": 1}');
  await page.reload();
  allow(/status of 400.*schemas\/bind/);
  await button(page, "Check the stored values").click();
  await sees(page.getByRole("alert"), `${key}: the value`);
  await world.put(key, "80");
  await button(page, "Check the stored values").click();
  await sees(page, 'did you mean "minimum"');
  await inspect(page, "schema-dialog");
  await answer(page);
  await sees(page, 'did you mean "minimum"');
  await assert.rejects(world.put(key, "true"), /schema of/);
  await row(page, pattern).getByRole("link").click();
  await sees(page, "9007199254740993");
  await link(page, "All schemas").click();
  await perform(page, `Edit ${pattern}`);
  await perform(page, `Remove the schema of ${pattern}`);
  await world.put(key, "true");
  await button(page, "Add a schema").click();
  await fill(page, { Pattern: `${own}secret` });
  await field(page, "Requires").selectOption("sealed");
  await answer(page);
  defer(() => world.call("schemas/unbind", { pattern: `${own}secret` }));
  await assert.rejects(world.put(`${own}secret`, "1"), /sealed/);

  await link(page, "Protection").click();
  await button(page, "Protect a prefix").click();
  await fill(page, { Prefix: prefix });
  if (world.name === "cluster") await field(page, "Role of the approvers").selectOption("leads");
  await answer(page);
  await sees(row(page, prefix), world.name === "cluster" ? "leads" : "without approvals");
  await inspect(page, "protection");
  await assert.rejects(world.put(key, "1"), /protected/);
  await button(page, "Protect a prefix").click();
  await field(page, "Requires").selectOption("0");
  await fill(page, { Prefix: prefix });
  await page.keyboard.press("Enter");
  await sees(page, "This rule exists already");
  await button(page, "Cancel").click();
  await button(page, `Edit ${prefix}`).click();
  await world.call("protection/remove", { prefix: base64(prefix) });
  await button(page, "Save").click();
  await sees(page, "changed or removed since you opened it");
  await button(page, "Cancel").click();
  await gone(row(page, prefix));
  await world.call("protection/set", { rule: { prefix: base64(prefix) } });
  await page.reload();
  await perform(page, `Edit ${prefix}`);
  await perform(page, `Remove the protection of ${prefix}`);
  await world.put(key, "1");

  const history = async () => (await world.call("history/changes", { key: base64(key) }))[0].changes ?? [];
  await link(page, "Retention").click();
  await button(page, "Add a rule").click();
  await fill(page, { Prefix: prefix, "Changes to keep": "500", "Maximum age": "48h" });
  await field(page, "Discard this history permanently").check();
  await answer(page);
  await sees(row(page, prefix), "2d");
  assert.equal((await history()).length, 4);
  await button(page, `Edit ${prefix}`).click();
  await fill(page, { "Changes to keep": "900" });
  await world.call("history/setretention", {
    retention: { prefix: base64(prefix), count: 700, max_age_secs: 172_800 },
  });
  await button(page, "Save").click();
  await sees(page, "changed or removed since you opened it");
  await answer(page, "Cancel");
  await sees(row(page, prefix), "700 changes");
  await button(page, `Edit ${prefix}`).click();
  await fill(page, { "Changes to keep": "0" });
  await sees(page, "discards the whole history");
  assert.ok(await button(page, "Save").isDisabled());
  await field(page, "Discard this history permanently").check();
  await inspect(page, "retention-dialog");
  await answer(page);
  assert.deepEqual(await history(), []);
  await perform(page, `Remove the rule for ${prefix}`);
  await gone(row(page, prefix));
});

test("a notification rule takes each target, and keeps a hidden URL intact", { slow: true }, async (task) => {
  const { world, prefix, open, inspect } = task;
  const hook = await receiver(task, 200);
  const stored = async () => (await world.call("notifications/list")).notifications[0].notification;
  const page = await open("/rules?tab=notifications");
  await button(page, "Add a rule").click();
  await fill(page, { Name: "site", URL: `http://${hook.host}/hook?token=private`, Prefix: prefix });
  await field(page, "deleted").uncheck();
  await field(page, "published").check();
  await field(page, "withdrawn").check();
  assert.doesNotMatch(await storage(page), /private/);
  await inspect(page, "notification-dialog");
  await answer(page);
  assert.deepEqual((await stored()).kinds, [0, 5, 13]);
  await button(page, "Edit site").click();
  await button(page, "Save").click();
  await sees(page, "Enter the whole URL again");
  await world.put(`${prefix}a`, "1");
  await until(() => hook.accepted.includes("/hook?token=private"));

  await field(page, "Target").selectOption("Slack");
  await fill(page, { URL: `http://${hook.host}/slack`, Channel: "#ops", Prefix: prefix + MARKUP });
  await answer(page);
  await sees(row(page, MARKUP), "Slack #ops");
  await button(page, "Edit site").click();
  await field(page, "Target").selectOption("E-mail");
  const email = { server: `smtp://${hook.host}`, from: "store@example.com", to: ["a@example.com", "b@example.com"] };
  await fill(page, { "Mail server": email.server, Sender: email.from, Recipients: email.to.join(", ") });
  await answer(page);
  assert.deepEqual((await stored()).email, email);
  await sees(row(page, "site"), "E-mail");
  await button(page, "Edit site").click();
  await field(page, "Target").selectOption("DogStatsD");
  await answer(page);
  await sees(row(page, "changed, published, withdrawn"), "DogStatsD");
  await perform(page, "Remove the rule site");
  await sees(page, "No notification rules");
});

test("undelivered messages are sent again or forgotten", { slow: true }, async (task) => {
  const { world, prefix, open, inspect, defer } = task;
  const hook = await receiver(task, 400);
  const notification = { name: "refused", key: base64(prefix), webhook: { url: `http://${hook.host}/` } };
  await world.call("notifications/set", { notification });
  defer(() => world.call("notifications/remove", { name: "refused" }));
  const [first, second] = [await world.put(prefix, "1"), await world.put(prefix, "2")];
  const page = await open("/rules?tab=notifications");
  await sees(page, "2 undelivered messages");
  await inspect(page, "notifications");
  await link(page, "2 undelivered messages").click();
  await button(page, "Resend all undelivered messages").click();
  await sees(page, "Delivered 0 of 2");
  await inspect(page, "dead-letters");
  hook.status = 200;
  await button(page, `Resend the message for revision ${first}`).click();
  await gone(link(page, `revision ${first}`));
  await perform(page, `Discard the message for revision ${second}`);
  await sees(page, "No undelivered messages");
  assert.equal(hook.accepted.length, 1);
});
