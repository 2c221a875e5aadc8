import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { propose } from "./change-sets";
import { button } from "./controls";
import { test, until } from "./harness";
import { Shop } from "./shop";

test("a notification links to its review", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix, defer } = task;
  const bodies = new Map<string | undefined, string>();
  const receiver = createServer(async (request, response) => {
    bodies.set(request.url, await text(request));
    response.end("ok");
  }).listen(0, "127.0.0.1");
  await once(receiver, "listening");
  defer(() => receiver.close().closeAllConnections());
  const approver = await (await Shop.create(task)).invite("approver");
  for (const kind of ["webhook", "slack"]) {
    const address = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/${kind}`;
    await world.cfgctl("notify", "set", `link-${kind}`, `--prefix=${prefix}`, "--kinds=proposed", `--${kind}=${address}`);
    defer(() => world.cfgctl("notify", "remove", `link-${kind}`));
  }
  const id = await propose(world, "Raise the limit", { [`${prefix}prod/limit`]: "2" });
  defer(() => world.call("changesets/discard", { id }));
  await until(() => bodies.size === 2);
  const { url } = JSON.parse(String(bodies.get("/webhook"))).event;
  assert.equal(JSON.parse(String(bodies.get("/slack"))).text.split("\n").at(-1), url);
  await approver.goto(url);
  await button(approver, "Approve").waitFor();
});
