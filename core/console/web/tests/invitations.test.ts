import assert from "node:assert/strict";
import { answer, button, field, fill, gone, link, perform, row, save, sees, storage } from "./controls";
import { go, passwordOf, test } from "./harness";

const twice = (password: string) => ({ "New password": password, "Repeat the password": password });

test("a colleague accepts a link once, and changes the password", { only: "cluster", slow: true }, async (task) => {
  const { world, open, blank, allow, inspect } = task;
  // A change of the password ends the calls of the old session.
  allow(/status of 40[03].*(invitations\/accept|changepassword)/, /status of 401/);
  await world.call("environments/declare", { environment: "blog/prod" });
  await world.cfgctl("env", "set", "blog/prod", "TITLE=News");
  await world.cfgctl("invite", "create", "guest@example.com", "blog", "--url", await world.address());
  const admin = await open("/access");
  await link(admin, "Invite a colleague").click();
  await fill(admin, { "User name": "dev@example.com" });
  await field(admin, "Access to").selectOption("blog/prod");
  await field(admin, "Role").selectOption("Editor");
  await inspect(admin, "invite");
  await answer(admin);
  const address = await field(admin, "Invitation link").and(admin.locator(":focus")).inputValue();
  await perform(admin, "Revoke the invitation for guest@example.com");
  await sees(row(admin, "guest@"), "Revoked");
  await inspect(admin, "invitations");

  const [page, sent] = [await blank(address), [] as unknown[]];
  page.on("request", (request) => sent.push(request.url().split("#")[0], request.headers()));
  await page.goto(address);
  await sees(page, "editor of blog/prod");
  const traces = JSON.stringify([page.url(), admin.url(), await storage(page), await storage(admin), sent]);
  assert.ok(!traces.includes(address.slice(-32)));
  await inspect(page, "invitation");
  await fill(page, twice("short"));
  await page.keyboard.press("Enter");
  await sees(page, "Choose a password with at least 8");
  await fill(page, twice("first-secret"));
  await page.keyboard.press("Enter");
  await sees(page, "Licences");
  await inspect(page, "invited");
  await sees(row(admin, "dev@"), "Accepted");
  await gone(field(admin, "Invitation link"));

  await go(page, "/access?tab=account");
  await inspect(page, "account");
  await button(page, "Change your password").click();
  await fill(page, { "Current password": "a slip", ...twice("second-secret") });
  await page.keyboard.press("Enter");
  await sees(page, "The current password is wrong");
  await fill(page, { "Current password": "first-secret" });
  await answer(page);
  await sees(page, "Your password is changed");
  await world.call("auth/authenticate", { name: "dev@example.com", password: "second-secret" });

  await page.goto(address);
  await sees(page, "This invitation has already been used");
  await inspect(page, "invitation-used");
  await button(page, "Back to the console").click();
  await sees(page, "Licences");
});

test("a link from cfgctl ui leads to the team's console", { only: "cluster", slow: true }, async ({ world, open, defer }) => {
  await world.call("environments/declare", { environment: "blog/prod" });
  const ui = world.ui();
  defer(() => ui.kill());
  const page = await open("/access?invite=blog", { address: await ui.address() });
  await field(page, "Access to").locator("[value=blog]:checked").waitFor({ state: "attached" });
  await fill(page, { "User name": "remote", "Address of the team's console": "https://config.example.com/" });
  await answer(page);
  assert.match(await field(page, "Invitation link").inputValue(), /^https:\/\/config\.example\.com\/#invite=/);
});

test("the roles of one environment suffice to edit, propose, approve and look back", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix, open, defer } = task;
  const scope = `${prefix}prod/`;
  await world.call("environments/write", { environment: scope, variables: [{ name: "DB_PASSWORD", template: "a" }], create: true });
  await world.put(`${scope}flags/cart`, '{"state":"ENABLED","variants":{"on":true,"off":false},"defaultVariant":"on"}');
  async function enter(role: string, route: string) {
    const user = `invited-${role}`;
    const { link } = await world.call("invitations/create", { user, role, scope, console_url: await world.address() });
    await world.call("invitations/accept", { secret: link.split("=")[1], password: passwordOf(user) });
    return open(route, { user });
  }
  const editor = await enter("editor", `/application?prefix=${prefix}`);
  await editor.getByRole("switch").click();
  await save(editor);
  const admin = await open("/rules?tab=protection");
  await button(admin, "Protect a prefix").click();
  await fill(admin, { Prefix: scope });
  await answer(admin);
  defer(() => world.cfgctl("protect", "remove", scope));
  await sees(editor.getByRole("columnheader").last(), "Protected");
  await editor.getByRole("button", { name: "DB_PASSWORD in prod:" }).click();
  await fill(editor, { "New value": "replaced" });
  await perform(editor, "Review and propose");
  const review = await row(editor, "DB_PASSWORD").getByRole("link").getAttribute("href");
  const approver = await enter("approver", review?.slice(1) ?? "");
  await perform(approver, "Approve");
  await perform(approver, "Publish");
  const viewer = await enter("viewer", "/activity");
  for (const text of ["DB_PASSWORD", "invited-editor", "Viewer of shop"]) await sees(viewer, text);
  assert.match(await world.cfgctl("env", "get", scope, "DB_PASSWORD"), /replaced/);
});
