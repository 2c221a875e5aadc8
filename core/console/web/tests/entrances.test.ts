import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { gzipSync } from "node:zlib";
import type { Page } from "playwright-core";
import { editor, save, sees } from "./controls";
import { base64, OUTAGE, test, Ui } from "./harness";

test("another origin can neither call nor frame the console", async ({ world, prefix, open, blank, allow, defer }) => {
  const own = await open("/cluster");
  const { origin } = new URL(own.url());
  const token = JSON.parse(await own.evaluate(() => sessionStorage.token));
  const server = createServer((_, response) => response.setHeader("Content-Type", "text/html").end("<p>Other"));
  await once(server.listen(0, "127.0.0.1"), "listening");
  defer(() => server.close());
  const address = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const other = await blank(address, origin);
  await other.goto(address);
  allow(/CORS policy|net::ERR_(FAILED|BLOCKED)|status of 403|frame-ancestors/);

  const [url, body] = [`${origin}/v3/kv/put`, JSON.stringify({ key: base64(`${prefix}a`), value: base64("1") })];
  const put = (page: Page, mode: RequestMode) =>
    page.evaluate(async ({ url, ...request }) => (await fetch(url, request)).status, {
      url,
      body,
      mode,
      method: "POST",
      headers: { Authorization: token },
    });
  await assert.rejects(put(other, "cors"), /Failed to fetch/);
  await assert.rejects(put(other, "no-cors"), /Failed to fetch/);
  // The server does not rely on the browser's preflight.
  const direct = await other.request.post(url, { data: body, headers: { Authorization: token, Origin: address } });
  assert.equal(direct.status(), 403);
  assert.equal(await world.get(`${prefix}a`), undefined);
  assert.equal(await put(own, "cors"), 200);

  const refusal = other.waitForEvent("console", (message) => message.text().includes("frame-ancestors"));
  await other.setContent(`<iframe src="${origin}/"></iframe>`);
  await refusal;
  assert.equal(await other.frameLocator("iframe").locator("script[src*=console]").count(), 0);
});

test("the served page has at most 310 KB with gzip", { only: "embedded" }, async ({ world }) => {
  const address = await world.address();
  let size = 0;
  for (const path of ["/", "/console.js", "/console.css", "/icon.svg"]) {
    const response = await fetch(new URL(path, address));
    assert.equal(response.status, 200, path);
    size += gzipSync(await response.arrayBuffer()).length;
  }
  assert.ok(size <= 310_000, `${size} bytes`);
});

test("cfgctl ui outlives the leader, directly and through an agent", { only: "cluster", slow: true }, async ({
  world,
  prefix,
  open,
  allow,
  defer,
}) => {
  const agent = await world.agent("author");
  const consoles = {
    direct: world.ui([], "author"),
    agent: new Ui([`--endpoints=unix://${agent.socket}`, "--timeout=90"]),
  };
  defer(() => agent.stop());
  for (const each of Object.values(consoles)) defer(() => each.kill());
  const tabs = [];
  for (const [name, ui] of Object.entries(consoles)) {
    const key = prefix + name;
    await world.put(key, "111");
    const page = await open(`/key?key=${key}`, { address: await ui.address() });
    await sees(editor(page), "111");
    tabs.push({ key, page });
  }
  allow(OUTAGE);
  await world.killLeader({ index: 0 });
  for (const { key, page } of tabs) {
    await world.cfgctl("put", key, "222");
    await sees(editor(page), "222");
    await editor(page).press("Control+a");
    await page.keyboard.type("333");
    await save(page);
    assert.match(await world.cfgctl("get", key), /333/);
  }
});
