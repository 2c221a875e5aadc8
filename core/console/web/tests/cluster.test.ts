import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { isDrawn, link, MARKUP, row, sees, table } from "./controls";
import { base64, go, test, until } from "./harness";
import { Cluster } from "./harness/cluster";
import { Php } from "./harness/php";

const follow = (page: Page, name: string) => link(page, name).press("Enter");

test("the charts show php-fpm's errors and the change that caused them", { world: "cluster", slow: true }, async (task) => {
  const { world, prefix, open, inspect, defer } = task;
  // The console's member learns of this agent only from the other members.
  const host = world instanceof Cluster ? await world.agent("viewer", [1, 2]) : world.server;
  if (host !== world.server) defer(() => host.stop());
  await world.put(`${prefix}status`, "200");
  const php = new Php(host, "storefront", `http_response_code($config->get('${prefix}status', 404));`);
  defer(php.stop);
  const statuses: unknown[] = [];
  const requestUntil = (status: number) =>
    until(async () => {
      statuses.push(await php.request());
      return statuses.at(-1) === status;
    });
  for (let count = 0; count < 20; count++) await requestUntil(200);
  const revision = await world.put(`${prefix}status`, "500", { comment: MARKUP });
  await requestUntil(500);

  const page = await open("/cluster?tab=pools");
  // A stalled host loses steps, so the requests go on until some have arrived.
  const counted = await until(async () => {
    await requestUntil(500);
    const cells = (await row(table(page, "Pools"), "storefront").locator("td").allInnerTexts()).map(Number);
    const [, hosts, processes, used, requests = 0, errors = 0] = cells;
    assert.deepEqual([hosts, processes, used], [1, 1, revision]);
    return requests > 0 && errors > 0 && { requests, errors };
  });
  assert.ok(counted.requests <= statuses.length);
  assert.ok(counted.errors <= statuses.filter((status) => status === 500).length);
  await row(table(page, "Marked changes"), MARKUP)
    .getByRole("link", { name: `${revision}`, exact: true })
    .waitFor();
  await page.getByLabel("Pool", { exact: true }).selectOption("storefront");
  await page.getByLabel("Period").selectOption("5");
  await page.waitForURL(/pool=storefront&minutes=5/);
  await world.put(`${prefix}status`, "200", { comment: "Mend the storefront" });
  await row(table(page, "Marked changes"), "Mend the storefront").waitFor();
  await page.getByRole("img", { name: /^Errors per second.*Peak: (?!0 )/ }).waitFor();
  for (const colour of ["--bad", "--warn"]) await until(() => isDrawn(page, "Errors per second", colour));
  await inspect(page, "cluster-pools");

  await follow(page, "Hosts");
  await row(table(page, "Hosts"), host.dataDir).getByText(`storefront at revision ${revision}`).waitFor();
  await row(table(page, "Hosts"), host.dataDir).locator(".badge.tone-good, .badge.tone-info").waitFor();
  await inspect(page, "cluster-hosts");
});

test("members, alarms, locks and leases are live", { slow: true }, async ({ world, prefix, open, inspect, defer }) => {
  const memberID = (await world.call("maintenance/status")).header.member_id;
  await world.call("maintenance/alarm", { action: "ACTIVATE", alarm: "NOSPACE", memberID });
  defer(() => world.cfgctl("alarm", "disarm"));
  const page = await open("/cluster");
  await sees(page, "Unhealthy");
  await sees(page, "The alarm NOSPACE");
  await follow(page, "Members");
  await row(table(page, "Members"), "Leader").waitFor();
  await row(table(page, "Members"), BigInt(memberID).toString(16)).waitFor();
  await sees(page, "is out of space");
  await inspect(page, "cluster-members");
  await world.cfgctl("alarm", "disarm");
  await page.getByText("is out of space").waitFor({ state: "detached" });

  await follow(page, "Locks");
  const name = prefix + MARKUP;
  const callers = [1, 2].map(() => world.startCfgctl("lock", name, "--ttl=600", "--wait=600", "--", "cat"));
  for (const caller of callers) defer(() => caller.kill());
  await row(table(page, "Locks"), name).getByText("Held, 1 waiting").waitFor();
  await inspect(page, "cluster-locks");
  await row(table(page, "Locks"), name).getByRole("link").click();
  await row(table(page, "Leases"), name).waitFor();
  await inspect(page, "cluster-leases");
  await page.goBack();
  await row(table(page, "Locks"), name).waitFor();
  await Promise.all(callers.map((caller) => caller.output()));
  await row(table(page, "Locks"), name).waitFor({ state: "detached" });
});

test("a user sees only its own locks, and makes no forbidden call", { only: "cluster" }, async ({
  world,
  prefix,
  open,
  defer,
}) => {
  const { ID } = await world.call("lease/grant", { TTL: 600 });
  defer(() => world.call("lease/revoke", { ID }));
  const lock = (name: string) => world.call("lock/lock", { name: base64(`/_cfgstore/lock/${name}`), lease: ID });
  const page = await open("/cluster", { user: "viewer" });
  await row(table(page, "Members"), "Leader").waitFor();
  await follow(page, "Locks");
  await page.getByRole("heading", { name: /\d locks?/ }).waitFor();
  await lock("/payroll/run");
  await lock(`${prefix}import`);
  await row(table(page, "Locks"), `${prefix}import`).waitFor();
  assert.equal(await page.getByText("payroll").count(), 0);
  for (const tab of ["hosts", "pools", "leases"]) {
    await go(page, `/cluster?tab=${tab}`);
    await sees(page, `${tab} need the root role`);
  }
});

test("a killed agent is silent until its successor replaces it", { only: "cluster", slow: true }, async ({
  world,
  open,
  defer,
}) => {
  const agent = await world.agent();
  defer(() => agent.stop());
  const host = row(table(await open("/cluster?tab=hosts"), "Hosts"), agent.dataDir);
  await host.getByText("Up to date").waitFor();
  await agent.kill();
  await host.getByText("Not responding").waitFor();
  await agent.start();
  await host.getByText("Up to date").waitFor();
  assert.equal(await host.count(), 1);
});

test("empty lists explain themselves, and long ones have pages", { only: "embedded", fresh: true, slow: true }, async ({
  world,
  open,
  inspect,
}) => {
  const page = await open("/cluster");
  for (const [tab, text] of [
    ["pools", "No recent requests"],
    ["locks", "No lock is held"],
    ["leases", "There are no leases"],
  ] as const) {
    await go(page, `/cluster?tab=${tab}`);
    await sees(page, text);
    await inspect(page, `cluster-no-${tab}`);
  }
  for (let ID = 0xa01; ID <= 0xa1a; ID++) await world.call("lease/grant", { ID, TTL: 3600 });
  await follow(page, "Next");
  await row(table(page, "Leases"), "a1a").waitFor();

  const fill = (name: string) => {
    const keys = Array.from({ length: 5100 }, (_, at) => base64(`/_cfgstore/lock/${name}${at}/1`));
    const batches = Array.from({ length: 51 }, () => keys.splice(0, 100).map((key) => ({ request_put: { key } })));
    return Promise.all(batches.map((success) => world.call("kv/txn", { success })));
  };
  await fill("mail##queue/jobs/payloads/");
  await world.put("/_cfgstore/lock/mail##queue/participants/1", "");
  await follow(page, "Locks");
  await row(table(page, "Locks"), "mail").getByText("1 participant").waitFor();
  await fill("order-");
  await sees(page, "too many locks");
});
