import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { button, field, fill, insist, link, MARKUP, sees, storage } from "./controls";
import { base64, go, temporaryDirectory, test } from "./harness";
import { built, installed, Process } from "./harness/processes";

const FILE = `APP_NAME="Café Müller"
BANNER='${MARKUP}'
DB_HOST=db.internal
DB_PASSWORD=hunter2-hunter2
HTTP_PROXY=proxy.internal
MAIL_FROM_NAME="\${APP_NAME} team"
MAPS_API_KEY=for-every-visitor
SUPPLIER=undisclosed
`;

const encrypts = (page: Page, name: string) => page.getByRole("switch", { name: `Encrypt ${name}` });

async function drop(page: Page, content: Buffer): Promise<void> {
  await page.getByText("Or drop the file here").evaluate((target, bytes) => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([new Uint8Array(bytes)], ".env"));
    target.dispatchEvent(new DragEvent("drop", { dataTransfer, bubbles: true }));
  }, [...content]);
  await button(page, "Remove").waitFor();
}

test("the first visit ends with PHP reading the variables", { only: "embedded", fresh: true }, async ({ world, open, inspect }) => {
  const page = await open("/overview");
  await page.locator('a[href="#/start"]').last().press("Enter");
  await field(page, "Application").fill("shop");
  await inspect(page, "start");
  await drop(page, Buffer.from(`\ufeff${FILE.replaceAll("\n", "\r\n")}`, "utf16le"));
  const preview = page.waitForResponse("**/console/import");
  await field(page, "Application").press("Enter");
  assert.doesNotMatch(await (await preview).text(), /hunter2/);
  await sees(page, "7 variables, 2 encrypted");
  await sees(page, MARKUP);
  await sees(page, /reserved.*HTTP_PROXY/);
  await encrypts(page, "SUPPLIER").press("Space");
  await button(page, "Back").press("Enter");
  await button(page, "Continue").press("Enter");
  await encrypts(page, "MAPS_API_KEY").press("Space");
  await sees(page, "for-every-visitor");
  await inspect(page, "start-review");
  assert.doesNotMatch((await page.content()) + (await storage(page)) + page.url(), /hunter2|undisclosed/);
  assert.equal(await world.get("/shop/prod/env/"), undefined);
  await button(page, "Import 7 variables").press("Enter");

  const [home, application] = [temporaryDirectory(), `${temporaryDirectory()}/the shop's code`];
  await field(page, "The application’s directory").fill(application);
  await inspect(page, "start-link");
  for (const name of ["DB_PASSWORD", "SUPPLIER"]) assert.match(String(await world.get(`/shop/prod/env/${name}`)), /\$sealed/);
  assert.equal(await world.get("/shop/prod/env/MAPS_API_KEY"), '"for-every-visitor"');
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await button(page, "Copy the link command").press("Enter");
  await sees(page, "Copied");
  const command = await page.evaluate(() => navigator.clipboard.readText());

  mkdirSync(application);
  writeFileSync(`${application}/index.php`, "<?php echo getenv('MAIL_FROM_NAME'), '|', $_SERVER['DB_PASSWORD'];");
  writeFileSync(`${home}/cfgstore.ini`, `extension=${built("cfgstore.so")}\ncfgstore.data_dir=${world.server.dataDir}\ncfgstore.autostart=0\n`);
  const host = [`CFGSTORE_LINKS=${world.server.links}`, `CFGSTORE_DATA_DIR=${world.server.dataDir}`, `PHP_INI_SCAN_DIR=${home}`];
  const run = (...words: string[]) => new Process("env", [...host, ...words]).output();
  await run("sh", "-c", `${command} --yes`.replace(/^sudo cfgctl/, '"$0" --no-start --timeout 60'), built("cfgctl"));
  assert.equal(await run(installed("php"), `${application}/index.php`), "Café Müller team|hunter2-hunter2");
  await sees(page, "Live on 1 of 1 host");
  writeFileSync(`${application}/.env`, FILE);
  assert.match(await world.cfgctl("env", "import", "shop/prod", application), /nothing to change/);

  await link(page, "Add another environment").click();
  await field(page, "Environment").fill("staging");
  await button(page, "Continue").click();
  await button(page, "Create an empty environment").click();
  await sees(page, "Created shop/staging");
  assert.match(await world.cfgctl("env", "list"), /shop\/staging/);
  await go(page, "/start?link=shop/staging");
  await sees(page, "env setup shop/staging /var/www/shop-staging");
  await go(page, "/start?link=shop/prod;date");
  await sees(page, "This environment does not exist");
});

test("a later import explains its refusals, and is reviewed", { only: "cluster", slow: true }, async ({ world, prefix, open, allow, inspect, defer }) => {
  allow(/status of 4\d\d.*console\/import/);
  const application = prefix.slice(1, -1);
  await world.cfgctl("env", "create", `${application}/prod`);
  defer(() => world.cfgctl("env", "delete", `${application}/prod`, "--yes"));
  await world.cfgctl("env", "set", `${application}/prod`, "VAT_RATE=0.19", "DB_PASSWORD=hunter2");
  await world.cfgctl("protect", "set", prefix, "--approvals=1", "--role=leads");
  defer(() => world.call("protection/remove", { prefix: base64(prefix) }));
  const page = await open("/start", { user: "author" });
  await sees(page, "Only administrators");
  await go(page, `/start?application=${application}&environment=prod`);
  async function paste(text: string, expected: RegExp) {
    await fill(page, { "Paste your .env file": text });
    await button(page, "Continue").click();
    await sees(page, expected);
  }
  await paste('A=1\nB="open', /Line 2/);
  await paste(`A=\${MISSING}`, /choose the application's framework/);
  await drop(page, Buffer.from("VAT_RATE=0,07\nDB_PASSWORD=guess\nPER_PAGE=20"));
  await button(page, "Continue").click();
  await sees(page, /have both changed: VAT_RATE; remove/);
  await inspect(page, "start-conflict");
  await page.getByLabel("Let the file replace").check();
  await button(page, "Continue").click();
  await sees(page, "VAT_RATE changes from a number to text with a comma");
  await sees(page, "This import does not change DB_PASSWORD");
  await field(page, "Reason").fill("The reduced rate");
  await inspect(page, "start-proposal");
  await insist(page);
  await button(page, "Propose 2 variables").click();
  await page.waitForURL(/changes\?id=/);
  assert.equal(await world.get(`${prefix}prod/env/VAT_RATE`), '"0.19"');
});
