import assert from "node:assert/strict";
import { answer, button, card, gone, perform, save, sees, setOffline } from "./controls";
import { go, OUTAGE, test, until } from "./harness";
import { Shop } from "./shop";
import { dialog, edit, heading, receipt } from "./table";

test("an editor sees a change arrive, and which host is overridden or stopped", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix } = task;
  const shop = await Shop.create(task);
  const [first, second] = [await shop.addHost("prod"), await shop.addHost("prod")];
  const page = await shop.invite("editor");
  await sees(heading(page, "prod"), "Live on 2 of 2 hosts");
  await sees(heading(page, "staging"), "No host is linked");

  await first.cfgctl("env", "override", `${shop.name}/prod`, "MAIL_HOST=local.test");
  await edit(page, "MAIL_HOST", "prod", "new.test");
  await save(page);
  await receipt(page).getByText(/Live on 1 of 2 hosts · \S+ is overridden/).click();
  await sees(dialog(page), "an override outranks the stored MAIL_HOST");
  await task.inspect(page, "arrival");
  await answer(page, "Close");
  assert.deepEqual([await first.php("MAIL_HOST"), await second.php("MAIL_HOST")], ["local.test", "new.test"]);

  await world.cfgctl("flag", "init", `${prefix}prod/flags/pay`, "--on");
  await second.server.stop();
  await page.getByRole("switch").click();
  await save(page);
  await sees(receipt(page), "is not reporting");
  await go(page, "/overview");
  await sees(page.locator(".application-environment", { hasText: "prod" }), /Live on 0 of .*is not reporting/);
});

test("an editor learns that an application has edited its .env", { only: "cluster", slow: true }, async (task) => {
  const shop = await Shop.create(task);
  const host = await shop.addHost("prod");
  const page = await shop.invite("editor");
  await host.saveSettings("MAIL_HOST=from-the-page.test\n");
  await heading(page, "prod").getByText(/Live on 0 of 1 host · \S+ is outdated/).click();
  await sees(dialog(page), "the application has edited MAIL_HOST");
  await sees(dialog(page), "no request seen since the link");
  await task.inspect(page, "arrival-warning");
});

test("an outage has one banner, and no verdict on the hosts", { only: "cluster", slow: true }, async (task) => {
  task.allow(OUTAGE);
  const page = await (await Shop.create(task)).invite("editor");
  await sees(heading(page, "prod"), "No host is linked");
  await setOffline(page, true);
  await sees(heading(page, "prod"), "The hosts cannot be checked");
  await go(page, "/overview");
  await card(page, "Recent changes").waitFor();
  await page.locator(".loading").first().waitFor({ state: "detached" });
  assert.equal(await page.locator(".notice").count(), 1);
});

test("a kill switch says where the flag is off", { only: "cluster", slow: true }, async (task) => {
  const shop = await Shop.create(task);
  await task.world.cfgctl("flag", "init", `${task.prefix}prod/flags/pay`, "--on");
  await shop.protect(`--kill-switch=cfgstore:editor:${shop.name}`);
  const host = await shop.addHost("prod");
  const page = await shop.invite("editor");
  await sees(heading(page, "prod"), "Live on 1 of");
  await host.server.stop();
  await page.getByRole("switch").click();
  await answer(page);
  await sees(receipt(page), "pay is off.");
  await sees(receipt(page), /Live on .* is not reporting/);
});

test("a variable's name leads to its description, its hosts and the variables that use it", { only: "cluster", slow: true }, async (task) => {
  const shop = await Shop.create(task);
  await shop.set("prod", { DB_URL: `mysql://shop:\${DB_PASSWORD}@db` });
  const host = await shop.addHost("prod");
  const admin = await task.open(shop.table);
  await perform(admin, "DB_PASSWORD", { Description: "Rotated each quarter" });
  const page = await shop.invite("editor", `${shop.name}/prod`);
  await sees(page, "Rotated each quarter");
  await button(page, "DB_PASSWORD").click();
  await sees(dialog(page), "1 host gets it");
  await sees(dialog(page), "Used in DB_URL");
  await task.inspect(page, "about");
  await answer(page, "Cancel");
  await edit(page, "DB_PASSWORD", "prod", "hunter-new");
  await save(page);
  await until(async () => (await host.php("DB_PASSWORD")) === "hunter-new");
  await perform(admin, "DB_PASSWORD", { Description: "" });
  await gone(admin.getByText("Rotated each quarter"));
});
