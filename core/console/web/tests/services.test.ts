import assert from "node:assert/strict";
import { card, field, gone, link, MARKUP, row, sees, table } from "./controls";
import { base64, go, test, until, type World } from "./harness";

/** Returns the key and the value that a host writes for an instance. */
function stored(service: string, id: string, fields: object = {}): [string, string] {
  const instance = { service, id, host: "web1", address: "10.0.0.7", port: 8080, status: "passing", ...fields };
  const part = (text: string) => encodeURIComponent(text).replace("(", "%28").replace(")", "%29");
  return [`/services/${part(service.toLowerCase())}/${part(id)}@${instance.host}`, JSON.stringify(instance)];
}

const clear = (world: World) =>
  world.call("kv/deleterange", { key: base64("/services/"), range_end: base64("/services0") });

test("services and their instances are live, and stay text", async ({ world, open, inspect, defer }) => {
  defer(() => clear(world));
  const [key, value] = stored("foreign", "a");
  await world.put("/services/settings", "not JSON");
  await world.put(`${key}-elsewhere`, value);
  await world.put(...stored("foreign", "b", { tags: [{}] }));
  const page = await open("/services");
  await sees(page, "cfgctl service register payment");
  await inspect(page, "services-empty");

  const check = { id: "service:a", kind: "http", status: "warning", notes: "Asks the bank" };
  const tags = ["v2", MARKUP, `traefik.http.routers.payment.rule=Host(${"pay.".repeat(20)}example.com)`];
  const details = { tags, meta: { zone: "eu-1", commit: "0f".repeat(32) }, weights: { passing: 10, warning: 2 } };
  await world.put(...stored("Payment", "a", { ...details, address: "fd00::7", status: "warning", checks: [check] }));
  await world.put(...stored("Payment", MARKUP, { host: "web2", address: `${"payment.".repeat(8)}example.com` }));
  await world.put(...stored(MARKUP, "a", { status: "critical" }));
  await card(page, "2 services").waitFor();
  const counts = await row(page, "Payment").locator("[data-kind=number]").allInnerTexts();
  assert.deepEqual(counts, ["1", "1", "0"]);
  await inspect(page, "services");

  await page.keyboard.press("/");
  await page.keyboard.type("WEB2");
  await gone(link(page, MARKUP));
  await page.keyboard.press("Enter");
  await page.keyboard.press("Enter");
  await page.waitForURL(/services\?name=Payment$/);
  const warning = row(table(page, "Instances"), "[fd00::7]:8080");
  for (const text of ["on web1", "http: warning", "Asks the bank", "zone=eu-1", "10 / 2", MARKUP]) await sees(warning, text);
  await inspect(page, "service");
  await world.call("kv/deleterange", { key: base64(stored("Payment", "a")[0]) });
  await gone(warning);
  await field(page, "State").selectOption("Critical");
  await link(page, "Clear the filter").click();
  await link(page, MARKUP).waitFor();

  await link(page, "All services").click();
  await card(page, "2 services").waitFor();
  await link(page, MARKUP).click();
  await card(page, "1 instance: 0 passing, 0 warning, 1 critical").waitFor();
  await clear(world);
  await sees(page, "This service has no instance");
});

test("a service with 1,100 instances has pages, and the worst come first", { slow: true }, async ({ world, open, defer }) => {
  defer(() => clear(world));
  for (let batch = 0; batch < 11; batch++) {
    const success = Array.from({ length: 100 }, (_, at) => {
      const [key, value] = stored("worker", `w${100 * batch + at}`, batch === 9 && at === 99 ? { status: "critical" } : {});
      return { request_put: { key: base64(key), value: base64(value) } };
    });
    await world.call("kv/txn", { success });
  }
  const page = await open("/services?name=worker");
  await card(page, "1,100 instances: 1,099 passing, 0 warning, 1 critical").waitFor();
  assert.match(await page.locator("tbody tr").first().innerText(), /w999/);
  await link(page, "Next").click();
  await sees(page, "Page 2 of 44");
  await field(page, "Filter").fill("w1050");
  await until(async () => (await page.locator("tbody tr").count()) === 1);
  await page.waitForURL(/services\?name=worker&q=w1050$/);
});

test("a user sees only the services that they may read", { only: "cluster" }, async ({ world, open, defer }) => {
  defer(() => clear(world));
  for (const service of ["mail", "payment"]) await world.put(...stored(service, "a"));
  const page = await open("/services", { user: "viewer" });
  await sees(page, "You may not read these instances");
  await world.cfgctl("role", "grant-permission", "viewers", "read", "--prefix", "/services/mail/");
  defer(() => world.cfgctl("role", "revoke-permission", "viewers", "--prefix", "/services/mail/"));
  await page.reload();
  await link(card(page, "1 service"), "mail").waitFor();
  await go(page, "/services?name=payment");
  await sees(page, "permission to read /services/payment/");
});
