import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import type { ReleaseStep } from "../src/api";
import { NEW_PLAN, planOf, showDuration } from "../src/screens/release/plan";
import { MAX_SAMPLES, ratesAt, type Sample, withSample } from "../src/screens/release/samples";
import { propose } from "./change-sets";
import { actions, answer, bar, button, card, field, fill, gone, isDrawn, link, MARKUP, openKey, perform, row, save, sees, table, write } from "./controls";
import { base64, go, hold, test, until, type World } from "./harness";
import { Php } from "./harness/php";

type Counts = [requests: number, failed: number, slow: number];

/** Returns the function that reports a host's sums of one step, as its agent would. */
function reporter(world: World, id: string) {
  let uptime_ms = 0;
  const named = ([requests, failed, slow]: Counts) => ({ requests, failed, slow });
  return (step: number, canary: Counts, stable: Counts) => {
    const releases = [{ id, step, canary: named(canary), stable: named(stable) }];
    const host = { instance: 7, identity: 7, name: "web7", labels: ["ring=0", "zone=eu-1"] };
    return world.call("hosts/report", { ...host, uptime_ms: ++uptime_ms, releases });
  };
}

const status = async (world: World, id: string) => (await world.call("releases/status", { id })).change_set;

async function cells(page: Page, step: number): Promise<string> {
  const text = await table(page, "Counts")
    .locator("tbody")
    .nth(step - 1)
    .innerText();
  return text.replace(/\s+/g, " ").trim();
}

test("a release starts, shows both groups, and is withdrawn by the judge", {
  only: "embedded",
  fresh: true,
}, async (task) => {
  const { world, prefix, open, inspect, allow } = task;
  const [key, title] = [`${prefix}${MARKUP}`, `Move to db2 ${MARKUP}`];
  await world.put(key, '"db1"');
  const id = await propose(world, title, { [key]: '"db2"' });
  const page = await open(`/changes?id=${id}`);
  await button(page, "Release in steps").press("Enter");
  await fill(page.getByRole("dialog"), { Steps: "10%, 1%", "Time for each step": "soon" });
  await page.keyboard.press("Enter");
  await sees(page.getByRole("alert"), '"soon" is not a time');
  allow(/status of 400.*releases\/start/);
  await fill(page, { "Time for each step": "1.5h" });
  await page.keyboard.press("Enter");
  await sees(page.getByRole("alert"), "1% cannot follow 10%");
  await page.getByText("More limits").press("Enter");
  const steps = ["label:ring=0", "10%", "hosts:50%", "100%"];
  const limits = { "Requests for each step": "200", "Slow after": "250ms", "Maximum error rate": "50%" };
  await fill(page.getByRole("dialog"), { Steps: steps.join(", "), ...limits });
  await inspect(page, "release-dialog");
  await answer(page);
  const plan = { steps, wait_ms: "5400000", min_requests: "200", slow_ms: "250", max_errors: 0.5, compare_responses: true };
  assert.deepEqual((await status(world, id)).release.plan, plan);
  await sees(card(page, "Canary analysis"), "No host has the label ring=0.");

  const report = reporter(world, id);
  await report(1, [40, 0, 0], [0, 0, 0]);
  await go(page, "/cluster?tab=hosts");
  await sees(row(page, "web7"), "zone=eu-1");
  await inspect(page, "cluster-labels");
  await openKey(page, key);
  await link(page, `release ${id}`).waitFor();
  await write(page, '"db3"');
  allow(/status of 4\d\d.*kv\/txn/);
  await button(bar(page), "Save").click();
  await sees(bar(page).getByRole("alert"), /release/);
  assert.equal(await world.get(key), '"db1"');
  await inspect(page, "key-frozen");
  await go(page, "/overview");
  await sees(card(page, "Canary releases"), "step 1 of 4, for the hosts with ring=0");
  await inspect(page, "overview-release");
  await link(card(page, "Canary releases"), title).press("Enter");

  await sees(field(page, "Plan"), "40 of 200");
  await perform(page, "Advance");
  await sees(page.locator("[aria-current=step]"), "10% of the requests");
  await report(2, [100, 2, 1], [900, 0, 9]);
  await page.getByRole("img", { name: /^Failed requests.*canary: (?!0%).*baseline: 0%/ }).waitFor();
  await page.getByRole("img", { name: /^Slow requests.*baseline: 1%/ }).waitFor();
  await until(() => isDrawn(page, "Requests per second", "--accent"));
  assert.equal(await cells(page, 1), "Step 1 label:ring=0 Canary 40 0 0 Baseline 0 0 0");
  assert.equal(await cells(page, 2), "Step 2 10% Canary 100 2 2% 1 1% Baseline 900 0 9 1%");
  const evidence = page.getByRole("progressbar", { name: "Evidence that the canary fails more" });
  assert.equal(await evidence.getAttribute("aria-valuetext"), "46% of the threshold for undoing");
  await inspect(page, "release");

  await report(2, [110, 12, 1], [990, 0, 9]);
  await sees(page.getByRole("status"), "12 of 110 requests with the change failed, and 0 of 990 without it");
  await sees(field(page, "Decisions"), "canary analysis undid the release");
  assert.equal(await evidence.getAttribute("aria-valuetext"), "Threshold for undoing reached");
  assert.deepEqual(await actions(page), []);
  await inspect(page, "release-withdrawn");
  await link(page, `Proposal ${id}`).click();
  await sees(page, "undone at step 2 of 4");
  await inspect(page, "change-set-withdrawn");
  await openKey(page, key);
  await save(page);
  assert.equal(await world.get(key), '"db3"');
});

test("a rule demands a release, which is paused and advanced by hand", { world: "cluster", slow: true }, async (task) => {
  const { world, prefix, open, inspect, defer } = task;
  const key = `${prefix}banner`;
  const page = await open("/rules?tab=protection");
  await button(page, "Protect a prefix").click();
  await fill(page, { Prefix: prefix });
  await field(page, "Requires").selectOption("0");
  await field(page, "Also require a canary release").check();
  await field(page, "That release must compare responses").check();
  await answer(page);
  defer(() => world.call("protection/remove", { prefix: base64(prefix) }));
  await perform(page, `Edit ${prefix}`);
  await sees(row(page, prefix), "and a canary release that compares responses");

  const id = await propose(world, "Add a banner", { [key]: "true" });
  await go(page, `/changes?id=${id}`);
  await sees(page, "A release in steps is required");
  assert.deepEqual(
    (await actions(page)).filter((name) => /Release|Publish/.test(name)),
    ["Release in steps"],
  );
  await inspect(page, "change-set-gradual");
  await perform(page, "Release in steps", { Steps: "1% 10% 50%" });
  await button(page, "Pause").press("Enter");
  await button(page, "Resume").waitFor();
  assert.equal((await status(world, id)).release.paused, true);
  await page.keyboard.press("Enter");
  await sees(field(page, "Decisions"), "resumed the release");

  // Somebody else ends the step while this call is under way. The call must not end the next one.
  await button(page, "Advance").click();
  const send = await hold(page, "releases/advance", () => button(page.getByRole("dialog"), "Advance").click());
  await world.call("releases/advance", { id, step: 1 });
  await send();
  await gone(page.locator("dialog"));
  assert.equal((await status(world, id)).release.steps.length, 2);
  await sees(page.locator("[aria-current=step]"), "10% of the requests");
  await button(page, "Advance").click();
  await world.call("releases/advance", { id, step: 2 });
  await sees(page.getByRole("dialog"), "Step 2 has ended in the meantime");
  assert.ok(await button(page.getByRole("dialog"), "Advance").isDisabled());
  await answer(page, "Cancel");

  assert.equal(await world.get(key), undefined);
  await perform(page, "Publish");
  assert.equal(await world.get(key), "true");
  await sees(page, "It was published by hand.");
  await inspect(page, "release-published");
});

test("a viewer only watches, and a writer withdraws with a reason", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix, open, inspect } = task;
  const key = `${prefix}price`;
  const id = await propose(world, "Lower the price", { [key]: "1" });
  await world.call("releases/start", { id, plan: { manual: true } }, { user: "author" });
  const viewer = await open(`/key?key=${key}`, { user: "viewer" });
  await link(viewer, `release ${id}`).click();
  await sees(viewer, "Advances manually");
  assert.deepEqual(await actions(viewer), []);

  const lead = await open("/changes?state=releasing", { user: "lead" });
  await link(lead, "Lower the price").click();
  await link(lead, "Open the release").waitFor();
  assert.deepEqual(await actions(lead), []);
  await inspect(lead, "change-set-releasing");
  await link(lead, "Open the release").click();
  await perform(lead, "Undo the release", { "Reason (optional)": `Too cheap ${MARKUP}` });
  await sees(viewer.getByRole("status"), `Too cheap ${MARKUP}`);
  await sees(viewer, "lead undid the release");
  assert.equal(await world.get(key), undefined);
  await go(viewer, "/access");
  assert.doesNotMatch(await field(viewer, "You may read").innerText(), /_cfgstore/);
});

test("the screen counts php-fpm's requests until the judge withdraws", {
  only: "embedded",
  slow: true,
}, async (task) => {
  const { world, prefix, open, inspect, defer } = task;
  const key = `${prefix}status`;
  await world.put(key, "200");
  const php = new Php(world.server, "checkout", `http_response_code($config->get('${key}'));`);
  defer(php.stop);
  const id = await propose(world, "Break the checkout", { [key]: "500" });
  const page = await open(`/changes?id=${id}`);
  await perform(page, "Release in steps", { Steps: "10%" });
  await page.getByRole("img", { name: /^Failed requests/ }).waitFor();
  await until(async () => (await php.request()) && (await status(world, id)).state === "WITHDRAWN");
  await sees(page.getByRole("status"), /requests with the change failed, and 0 of \d+ without it/);
  await page.getByRole("img", { name: /^Failed requests.*canary: 100%.*baseline: 0%/ }).waitFor();
  await until(() => isDrawn(page, "Failed requests", "--accent"));
  await inspect(page, "release-php");
});

test("a plan is read as people write it", { only: "embedded" }, async () => {
  const plan = planOf({ ...NEW_PLAN, steps: " 0.5 %,hosts:10%  100%,", wait: "0", slow: "1.5 s", maxErrors: "0.5%" });
  const steps = ["0.5%", "hosts:10%", "100%"];
  const limits = { wait_ms: 0n, min_requests: 100n, slow_ms: 1500n, max_errors: 0.005 };
  assert.deepEqual(plan, { steps, manual: false, ...limits, compare_responses: true, expected_difference: "" });
  const wrong = { steps: " , ", wait: "5", minRequests: "1e3", slow: "1constructor", maxErrors: "0.05" };
  for (const [name, text] of Object.entries(wrong))
    assert.throws(() => planOf({ ...NEW_PLAN, [name]: text }), /is not/);
  assert.deepEqual([0, 250, 250_000, 3_601_000].map(showDuration), ["0 s", "250 ms", "4 min 10 s", "1 h"]);
});

test("rates survive uneven reports, lost counts, a hidden tab and a changed clock", { only: "embedded" }, async () => {
  let samples: Sample[] = [];
  function poll(unixSecs: number, requests: number, slow = 0) {
    const canary = { requests: BigInt(requests), failed: BigInt(requests / 10), slow: BigInt(slow) };
    samples = withSample(samples, [{ canary } as ReleaseStep], unixSecs);
    return ratesAt(samples, samples.length - 1, "canary");
  }
  const unknown = { requests: null, failed: null, slow: null };
  assert.deepEqual(poll(100, 1000), unknown);
  for (const [at, requests] of [1000, 1020, 1020, 1040].entries()) poll(101 + at, requests);
  assert.deepEqual(poll(105, 1050), { requests: 10, failed: 10, slow: 0 });
  assert.equal(poll(106, 0).requests, 10);
  assert.deepEqual(poll(200, 5000), unknown);
  assert.deepEqual(poll(201, 5000, 3), { requests: 0, failed: null, slow: 100 });
  assert.deepEqual(poll(50, 5000), unknown);
  for (let at = 0; at < 2 * MAX_SAMPLES; at++) poll(51 + at, 5000);
  assert.equal(samples.length, MAX_SAMPLES);
});
