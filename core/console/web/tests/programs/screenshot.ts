// Writes the pictures of the README and the manual. They have the system's font, so make that a modern one, such as Inter.
//
// With a directory, it instead puts the main screens there with 80 variables, at two widths and in both themes, and
// prints what axe finds.

import { answer, bar, button, field, fill, gone, link, sees } from "../controls";
import { enter, go, launch, newPage } from "../harness/browser";
import { Cluster } from "../harness/cluster";
import { inspect } from "../harness/inspect";
import { REPOSITORY } from "../harness/processes";
import { Task } from "../harness/task";
import { base64 } from "../harness/world";
import { Shop } from "../shop";
import { cell, dialog, edit, heading, receipt } from "../table";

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
  await world.cfgctl("env", "set", prefix, `DB_PASSWORD=example-${name}`, "DB_USERNAME=shop", "PER_PAGE=30", ...variables);
  await world.cfgctl("flag", "init", `${prefix}flags/new-checkout`, `--percentage=${share}`);
  await world.put(`${prefix}shipping`, `{"fee":${fee},"carrier":"post","express":true}`, { user: "author" });
  await world.call("schemas/bind", {
    schema: { pattern: `${prefix}shipping`, schema: base64(JSON.stringify(SCHEMA)) },
  });
}
const directory = process.argv[2];
const SERVICES = ["AWS", "BROADCAST", "CACHE", "CASHIER", "HORIZON", "LOG", "MAIL", "MEMCACHED", "PAYMENT", "QUEUE", "REDIS", "SCOUT", "SESSION", "SMS", "STORAGE"];
const linesFor = (name: string) =>
  SERVICES.flatMap((each) => [`${each}_HOST=${each.toLowerCase()}.${name}.example.com`, `${each}_PORT=443`, `${each}_ENABLED=true`, `${each}_PREFIX=shop`, `${each}_SECRET=example-${name}`]);
for (const name of directory ? Object.keys(ENVIRONMENTS) : []) await world.cfgctl("env", "set", `shop/${name}`, ...linesFor(name));

const browser = await launch();
const shop = new Shop(new Task(world, browser, {}), "/shop/");
await shop.protect();
for (const name of ["dev", "staging", "prod", "prod"]) await shop.addHost(name);
await world.cfgctl("env", "set", "shop/prod", "PER_PAGE=50", "--propose", "--comment=Longer pages");
let page = await shop.invite("editor");
const save = (path: string) => page.screenshot({ path, caret: "initial" });
const loaded = () => page.waitForFunction(() => !/Loading|Checking the|may be missing|is updating/.test(document.body.textContent ?? ""));

async function show(route: string, text: string) {
  await go(page, route);
  await sees(page.getByRole("main"), text);
  await loaded();
}

async function changeLogin() {
  await show(shop.table, "Longer pages");
  await sees(heading(page, "prod"), "Live on 2 of 2 hosts");
  await edit(page, "DB_PASSWORD", "prod", "example-new");
  await edit(page, "DB_USERNAME", "prod", "shop_2");
}

async function look(name: string, focus?: string) {
  await loaded();
  for (const width of [390, 1440]) {
    await page.setViewportSize({ width, height: 860 });
    if (focus) await page.locator(focus).evaluate((element) => element.scrollIntoView({ block: "center" }));
    for (const colorScheme of ["dark", "light"] as const) {
      await page.emulateMedia({ colorScheme });
      for (const finding of await inspect(page, `${name} ${width} ${colorScheme}`, {})) console.log(finding);
      await save(`${directory}/${name}-${width}-${colorScheme}.png`);
    }
  }
}

async function writePictures() {
  await page.setViewportSize({ width: 1440, height: 620 });
  await show("/key?key=/shop/prod/shipping", "Live on");
  await fill(page, { "Shipping fee": "5.90" });
  await sees(page, "Fits the schema");
  await save(`${REPOSITORY}/docs/pictures/console-form.png`);
  // Discarding would leave its message in the next picture.
  await fill(page, { "Shipping fee": "4.90" });
  await gone(bar(page));
  await page.setViewportSize({ width: 1440, height: 900 });
  await changeLogin();
  await page.getByRole("heading", { name: "shop" }).click();
  await save(`${REPOSITORY}/docs/pictures/console.png`);
}

async function lookAround() {
  await show(shop.table, "Longer pages");
  await look("table");
  await changeLogin();
  await cell(page, "DB_PASSWORD", "staging").click();
  await page.keyboard.type("example-other");
  await look("cell", ".cell-editor");
  await link(page, "Settings (1)").click();
  await cell(page, "shipping", "staging").click();
  await field(page, "Shipping fee").fill("6.90");
  await look("setting", ".row-editor");
  await button(page, "Done").click();
  await go(page, shop.table);
  await button(page, "Paste variables").click();
  await look("paste");
  await answer(page, "Cancel");
  await button(page, "Review and propose").click();
  await sees(dialog(page), "6.90");
  await look("review");
  await answer(page);
  await sees(receipt(page), "Live on");
  await look("saved");
  page = await newPage(browser);
  await enter(page, await world.address(), "/overview");
  for (const [name, route, text] of [
    ["home", "/overview", "Live on"],
    ["proposal", "/changes?id=2", "Approve"],
    ["settings", shop.settings, "Administrator"],
    ["people", "/access", "Editor of shop"],
    ["compare", "/compare?source=/shop/staging/&target=/shop/prod/", "to promote"],
    ["link", "/start?link=shop/staging", "Live on"],
  ] as const) {
    await show(route, text);
    await look(name);
  }
  await go(page, "/start?application=shop");
  await fill(page, { Environment: "qa", "Paste your .env file": linesFor("qa").join("\n") });
  await button(page, "Continue").click();
  await sees(page, "Encrypt every password");
  await look("secrets");
}

await (directory ? lookAround() : writePictures());
await browser.close();
