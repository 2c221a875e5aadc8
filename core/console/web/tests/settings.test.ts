import assert from "node:assert/strict";
import { answer, button, card, field, fill, gone, link, perform, row, sees, table } from "./controls";
import { go, test } from "./harness";
import { Shop } from "./shop";
import { cell, choose, dialog, edit } from "./table";

const SLOW = { only: "cluster", slow: true } as const;

test("the suggested protection works with the suggested roles", SLOW, async (task) => {
  const { world, prefix, open, defer } = task;
  const shop = await Shop.create(task);
  const flag = `${prefix}prod/flags/pay`;
  await world.cfgctl("flag", "init", flag, "--on");
  const admin = await open(shop.table);
  await link(admin, "Manage").click();
  await perform(admin, "Protect prod");
  defer(() => world.cfgctl("protect", "remove", `${prefix}prod/`));

  const editor = await shop.invite("editor");
  await editor.getByRole("switch").click();
  await sees(dialog(editor), `Turn off pay in ${shop.name}/prod?`);
  assert.doesNotMatch(String(await world.get(flag)), /cfgstore-off/);
  await task.inspect(editor, "kill-switch-question");
  await answer(editor);
  assert.match(String(await world.get(flag)), /cfgstore-off/);
  const narrow = { user: "narrow", role: "editor", scope: `${shop.name}/prod`, console_url: await world.address() };
  assert.match(String((await world.call("invitations/create", narrow)).warnings), /cannot use the kill switch/);

  await edit(editor, "MAIL_HOST", "prod", "new.test");
  await perform(editor, "Review and propose");
  // An administrator who has no role for it takes that with the approval.
  await world.call("auth/user/revoke", { name: "root", role: `cfgstore:approver:${shop.name}/prod` });
  await go(admin, String(await row(editor, "MAIL_HOST").getByRole("link").getAttribute("href")).slice(1));
  await admin.reload();
  await button(admin, "Approve").click();
  await sees(dialog(admin), "also gives you that role");
  await answer(admin, "Approve and publish");
  await sees(cell(editor, "MAIL_HOST", "prod"), "new.test");
  await go(editor, shop.settings);
  await sees(row(editor, "prod"), "1 approval");
  await gone(button(editor, "Protect staging"));
});

test("a colleague gets a second application and its secrets, and loses them again", SLOW, async (task) => {
  const shop = await Shop.create(task);
  await task.world.call("environments/declare", { environment: "blog/prod" });
  await task.world.call("readers/enablesites");
  const [editor, user] = [await shop.invite("editor", "blog"), shop.userOf("editor")];
  await task.world.call("auth/user/add", { name: "newcomer", options: { no_password: true } });
  task.defer(() => task.world.call("auth/user/delete", { name: "newcomer" }));
  const admin = await task.open(shop.settings);
  await button(admin, "Add somebody who has a login").click();
  await field(admin, "Person").selectOption(user);
  await field(admin, "Role in all environments").selectOption("Viewer");
  await field(admin, "Further role in staging").selectOption("Approver");
  await field(admin, "staging").check();
  await task.inspect(admin, "settings-access");
  await answer(admin);
  const access = row(table(admin, "People"), user);
  await sees(access.locator("[data-title=staging]"), /Approver.*Reveals secrets/);
  await sees(access.locator("[data-title=prod]"), /^Viewer$/);

  await editor.reload();
  await choose(editor, "DB_PASSWORD", "staging", "Reveal");
  await sees(editor, "hunter-staging");
  await editor.close();
  await sees(row(table(admin, "Reveals"), user), "DB_PASSWORD");
  await task.inspect(admin, "settings");

  await button(admin, `Change the access of ${user}`).click();
  for (const select of await dialog(admin).getByRole("combobox").all()) await select.selectOption("None");
  await field(admin, "staging").uncheck();
  await answer(admin);
  await gone(access);
  assert.deepEqual((await task.world.call("auth/user/get", { name: user })).roles, ["cfgstore:editor:blog"]);
});

test("an environment is copied without its secrets, and deleted", SLOW, async (task) => {
  const { world, prefix } = task;
  task.allow(/status of 404.*(hosts\/environment|secrets\/grant)/);
  const shop = await Shop.create(task);
  const admin = await task.open(shop.settings);
  await perform(admin, "Copy prod", { "Name of the new environment": "qa" });
  const { php } = await shop.addHost("qa");
  assert.equal(await php("DB_USERNAME", "DB_PASSWORD"), "shop1:");
  await sees(table(admin, "Environments"), "Live on 1 of 1 host");
  await button(admin, "Delete qa").click();
  await sees(dialog(admin), "still linked");
  assert.ok(await button(dialog(admin), "Delete").isDisabled());
  await fill(admin, { [`Type ${shop.name}/qa to confirm`]: `${shop.name}/qa` });
  await answer(admin);
  await gone(button(admin, "Delete qa"));
  assert.equal(await world.get(`${prefix}qa/env/DB_USERNAME`), undefined);
});

test("a proposal awaits an administrator who can take the approvers' role", { only: "cluster", slow: true }, async (task) => {
  const { world, open, defer } = task;
  const shop = await Shop.create(task);
  await shop.protect();
  const request = { environment: `${shop.name}/prod`, variables: [{ name: "PER_PAGE", template: "50" }], proposal: "Longer pages" };
  const { change_set: id } = await world.call("environments/write", request, { user: "author" });
  defer(() => world.call("changesets/discard", { id }));
  await sees(card(await open("/overview"), "Awaiting your review"), "Longer pages");
});

test("the user of an agent is not among the people", { only: "cluster", slow: true }, async (task) => {
  const shop = await Shop.create(task);
  await shop.addHost("prod");
  const page = await task.open(shop.settings);
  await sees(page, "1 user of a host");
  assert.equal(await row(page, "agent-").count(), 0);
  await link(page, "1 user of a host").click();
  await sees(page, "agent-");
  await go(page, "/access?q=agent-");
  await sees(page, "No user matches");
});
