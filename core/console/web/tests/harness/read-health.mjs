// For tests/operations/join/test_health.py: opens the console at an address, and answers each line with what its pages say on health.
import { createInterface } from "node:readline";
import { chromium } from "playwright-core";

const [executablePath, address] = process.argv.slice(2);
const browser = await chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-background-networking"] });
const page = await browser.newPage();
page.setDefaultTimeout(120_000);
await page.goto(address);
await page.getByRole("link", { name: "Cluster", exact: true }).click();

async function rows(tab, name) {
  await page.getByRole("link", { name: tab, exact: true }).click();
  const table = page.getByRole("table", { name, exact: true });
  await table.waitFor();
  return Promise.all((await table.locator("tbody tr").all()).map((row) => row.locator("td").allInnerTexts()));
}

for await (const _ of createInterface({ input: process.stdin })) {
  const [hosts, nodes] = [await rows("Hosts", "Hosts"), await rows("Health", "Members and hosts")];
  const notices = await page.locator(".notice.tone-bad, .notice.tone-warn", { hasText: "Next:" }).allInnerTexts();
  const healthy = (await page.locator(".cluster-figures").innerText()).includes("Healthy");
  process.stdout.write(`${JSON.stringify({ hosts, nodes, notices, healthy })}\n`);
}
await browser.close();
