// Writes docs/console.png: a change to the example shop that waits for a review.

import { enter, launch, newPage } from "../harness/browser";
import { Cluster } from "../harness/cluster";
import { REPOSITORY } from "../harness/processes";
import { base64 } from "../harness/world";

const PREFIX = "/shop/prod/";

const world = await Cluster.create();
await world.cfgctl("apply", "-f", `${REPOSITORY}/examples/shop/config`, `--prefix=${PREFIX}`);
await world.call("protection/set", { rule: { prefix: base64(PREFIX), approvals: 1, role: "leads" } });

async function changed(name: string, changes: object) {
  const value = JSON.parse(await world.cfgctl("get", PREFIX + name));
  return { key: base64(PREFIX + name), value: base64(JSON.stringify({ ...value, ...changes })) };
}

const entries = [
  await changed("features", { gift_cards: true }),
  await changed("theme", { banner: "Gift cards are here" }),
];
const proposal = { description: "Start selling gift cards", apply: { entries } };
const { change_set } = await world.call("changesets/propose", proposal, { user: "author" });

const browser = await launch();
const page = await newPage(browser, { viewport: { width: 1320, height: 742 } });
await enter(page, await world.address(), `/changes?id=${change_set.id}`, "lead");
await page.getByText("are here").waitFor();
await page.getByText("Live", { exact: true }).waitFor();
await page.screenshot({ path: `${REPOSITORY}/docs/console.png`, caret: "initial" });
await browser.close();
