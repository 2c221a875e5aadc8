// Writes the pictures of the README and the manual. With a directory, it also puts further views there, at two widths.

import { propose } from "../change-sets";
import { enter, go, launch, newPage } from "../harness/browser";
import { Cluster } from "../harness/cluster";
import { REPOSITORY } from "../harness/processes";
import { base64 } from "../harness/world";

const SCHEMA = {
  title: "Shipping",
  required: ["fee", "carrier", "express"],
  properties: {
    fee: { type: "number", minimum: 0, maximum: 50, title: "Shipping fee", description: "In euros, for each order." },
    free_from: { type: "number", title: "Free shipping from", description: "Larger orders ship for free." },
    carrier: {
      title: "Carrier",
      oneOf: [
        { const: "post", title: "Parcel post" },
        { const: "courier", title: "Courier" },
      ],
    },
    express: { type: "boolean", title: "Offer express delivery", description: "For orders placed before noon." },
  },
};
const ENVIRONMENTS = {
  dev: { fee: "5.90", share: "100%", variables: ["APP_URL=http://shop.localhost", "SEARCH_DRIVER=meilisearch"] },
  staging: { fee: "5.90", share: "50%", variables: ["APP_URL=https://test.example.com", "SEARCH_DRIVER=meilisearch"] },
  prod: { fee: "4.90", share: "10%", variables: ["APP_URL=https://example.com"] },
};

const world = await Cluster.create();
for (const [name, { fee, share, variables }] of Object.entries(ENVIRONMENTS)) {
  const prefix = `/shop/${name}/`;
  await world.cfgctl("env", "create", prefix);
  await world.cfgctl("env", "set", prefix, `DB_PASSWORD=example-${name}`, "PER_PAGE=30", ...variables);
  await world.cfgctl("flag", "init", `${prefix}flags/new-checkout`, `--percentage=${share}`);
  await world.put(`${prefix}shipping`, `{"fee":${fee},"carrier":"post","express":true}`, { user: "author" });
  await world.call("schemas/bind", {
    schema: { pattern: `${prefix}shipping`, schema: base64(JSON.stringify(SCHEMA)) },
  });
}
const id = await propose(world, "Longer pages", { "/shop/staging/env/PER_PAGE": '"50"' });
await world.call("changesets/schedule", { id, schedule: { at_unix_ms: new Date().setUTCHours(54, 0, 0, 0) } });
await world.call("protection/set", { rule: { prefix: base64("/shop/prod/"), approvals: 1, role: "leads" } });
await world.cfgctl("env", "set", "shop/prod", "DB_PASSWORD=example-new", "--propose", "--comment=Rotation");

const browser = await launch();
const page = await newPage(browser, { viewport: { width: 1440, height: 620 } });
const save = (path: string, fullPage = false) => page.screenshot({ path, fullPage, caret: "initial" });
async function show(route: string, ...texts: string[]) {
  await go(page, route);
  for (const text of texts) await page.getByRole("main").getByText(text).last().waitFor();
  await page.waitForFunction(() => !document.body.textContent?.includes("Loading"));
}
const showTable = () => show("/application?prefix=/shop/", "Rotation", "Parcel post");

await enter(page, await world.address(), "/key?key=/shop/prod/shipping", "author");
await page.getByLabel("Shipping fee").fill("5.90");
await page.getByLabel("Description").fill("The carrier has raised its rates");
await page.getByText("Fits the schema").waitFor();
await page.getByText("Live", { exact: true }).waitFor();
await save(`${REPOSITORY}/docs/pictures/console-form.png`);
await page.setViewportSize({ width: 1440, height: 860 });
await showTable();
await page.locator("td:last-child time").waitFor();
await save(`${REPOSITORY}/docs/console.png`);

const directory = process.argv[2];
for (const width of directory ? [1440, 390] : []) {
  await page.setViewportSize({ width, height: 830 });
  await show("/overview", "3 environments");
  await save(`${directory}/home-${width}.png`, true);
  await showTable();
  await save(`${directory}/table-${width}.png`, true);
  await page.getByRole("button", { name: "DB_PASSWORD in prod" }).click();
  await page.getByText("is protected").waitFor();
  await save(`${directory}/secret-${width}.png`);
}
await browser.close();
