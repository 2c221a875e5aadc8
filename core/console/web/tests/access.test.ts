import assert from "node:assert/strict";
import { propose } from "./change-sets";
import { answer, button, field, fill, gone, link, MARKUP, perform, row, sees, storage } from "./controls";
import { base64, go, passwordOf, test } from "./harness";

const twice = (password: string) => ({ "New password": password, "Repeat the password": password });

test("root manages users, roles and permissions", { only: "cluster", slow: true }, async ({
  world,
  prefix,
  open,
  allow,
  inspect,
}) => {
  const [user, role] = [`deploy ${MARKUP}`, `deployers ${MARKUP}`];
  const authenticate = (password: string) => world.call("auth/authenticate", { name: user, password });
  const page = await open("/access?tab=roles");
  await perform(page, "Add a role", { Name: role });
  await perform(page, "Grant a permission", { Prefix: prefix });
  await button(page, `Edit ${prefix}*`).click();
  await field(page, "Access").selectOption("Read and write");
  await answer(page);
  await button(page, "Grant a permission").click();
  await field(page, "Applies to").selectOption("A range");
  await fill(page, { "First key": "/a", End: "/c" });
  await answer(page);
  await perform(page, "Revoke the permission on from /a to before /c");
  const permission = { permType: "READWRITE", key: base64(prefix), range_end: base64(`${prefix.slice(0, -1)}0`) };
  assert.deepEqual((await world.call("auth/role/get", { role })).perm, [permission]);
  await inspect(page, "role");

  await link(page, "People").click();
  await button(page, "Add a user").click();
  await fill(page, { Name: user, ...twice("first-secret"), "Repeat the password": "a slip" });
  await page.keyboard.press("Enter");
  await sees(page, "The two passwords differ");
  assert.doesNotMatch(await storage(page), /first-secret/);
  await fill(page, twice("first-secret"));
  await answer(page);
  assert.ok((await authenticate("first-secret")).token);
  await perform(page, "Change the password", twice("second-secret"));
  assert.ok((await authenticate("second-secret")).token);
  await button(page, "Grant a role").click();
  await field(page, "Role").selectOption(role);
  await answer(page);
  await link(page, "All users").click();
  await sees(row(page, user), role);
  await inspect(page, "users");
  await fill(page, { "Find a user": "DEPLOY" });
  await gone(link(page, "viewer"));
  await link(page, user).click();
  await perform(page, `Revoke the role ${role}`);
  await sees(page, "No roles");

  // The page may ask for a user or a role once more while it is deleted.
  allow(/status of 400.*auth\/(user|role)\/get/);
  await perform(page, `Delete the user ${user}`);
  await assert.rejects(authenticate("second-secret"), /authentication failed/);
  await button(page, "Advanced").click();
  await link(page, "Roles").click();
  await link(page, role).click();
  await perform(page, `Delete the role ${role}`);
  await assert.rejects(world.call("auth/role/get", { role }), /not found/);
});

test("authentication is enabled and disabled", { only: "embedded", fresh: true, slow: true }, async (task) => {
  const { world, open, inspect } = task;
  const page = await open("/access");
  await sees(page, "No users");
  await inspect(page, "access-empty");
  task.allow(/status of 400.*enable-auth/);
  await button(page, "Enable authentication").click();
  await button(page, "Enable").click();
  await sees(page, "Add a user named root first");
  await button(page, "Cancel").click();
  await perform(page, "Add a user", { Name: "root", ...twice("root-secret") });
  await sees(page, "No roles");
  await inspect(page, "user");
  await link(page, "All users").click();
  await perform(page, "Enable authentication");
  assert.ok((await world.call("auth/status")).enabled);
  await button(page, "Advanced").click();
  await link(page, "Roles").click();
  await sees(row(page, "root"), "Full access");
  await inspect(page, "roles");
  await link(page, "Authentication").click();
  await perform(page, "Disable authentication");
  await sees(page, "Authentication is off");
  assert.ok(!(await world.call("auth/status")).enabled);
});

test("a new password and a deletion name the starts that they would stop", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix, open, inspect, defer } = task;
  const user = "planner";
  await world.call("auth/user/add", { name: user, password: passwordOf(user) });
  defer(() => world.call("auth/user/delete", { name: user }));
  await world.call("auth/user/grant", { user, role: "root" });
  const tomorrow = Date.now() + 86_400_000;
  const schedule = (id: string, user: string) => world.call("changesets/schedule", { id, schedule: { at_unix_ms: tomorrow } }, { user });
  const plain = await propose(world, "New price", { [`${prefix}price`]: "9" });
  const sale = await propose(world, "Sale", { [`${prefix}discount`]: "20" });
  const takenOver = await propose(world, "Banner", { [`${prefix}banner`]: "1" });
  for (const id of [plain, sale, takenOver]) defer(() => world.call("changesets/discard", { id }));
  await schedule(plain, user);
  await world.call("changesets/setperiod", { id: sale, period: { start_unix_ms: tomorrow, end_unix_ms: tomorrow + 3_600_000 } }, { user });
  await schedule(takenOver, user);
  await schedule(takenOver, "lead");

  const own = await open("/access?tab=account", { user });
  const admin = await open(`/access?user=${user}`);
  const dialogs = [
    [own, "Change your password", "You have"],
    [admin, "Change the password", "This user has"],
    [admin, `Delete the user ${user}`, "This user has"],
  ] as const;
  for (const [page, name, subject] of dialogs) {
    await button(page, name).click();
    const dialog = page.getByRole("dialog");
    await sees(dialog, `${subject} scheduled the proposals below. They will not start`);
    assert.deepEqual((await dialog.getByRole("link").allInnerTexts()).sort(), [`Proposal ${plain} (New price)`, `Proposal ${sale} (Sale)`].sort());
    await inspect(page, "scheduled-starts");
    await answer(page, "Cancel");
  }

  await button(admin, "Change the password").click();
  await link(admin, `Proposal ${sale} (Sale)`).click();
  await perform(admin, "Unschedule");
  await perform(admin, "Schedule");
  await go(admin, `/access?user=${user}`);
  await button(admin, "Change the password").click();
  await link(admin, `Proposal ${plain} (New price)`).waitFor();
  assert.equal(await admin.getByRole("dialog").getByRole("link").count(), 1);
});
