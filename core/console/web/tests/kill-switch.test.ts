import assert from "node:assert/strict";
import { answer, button, field, gone, row, sees } from "./controls";
import { base64, go, test, until } from "./harness";

test("a reader with the role turns a flag off, and not on", { only: "cluster", slow: true }, async (task) => {
  const { world, prefix, open, inspect, defer } = task;
  const [checkout, search] = [`${prefix}flags/checkout`, `${prefix}flags/search`];
  await world.cfgctl("flag", "init", checkout, "--on");
  await world.cfgctl("flag", "init", search);
  await world.cfgctl("flag", "init", `${prefix}flags/map`, "--on");
  await world.cfgctl("protect", "set", prefix, "--approvals=0", "--require-release");
  defer(() => world.call("protection/remove", { prefix: base64(prefix) }));
  const { change_set } = JSON.parse(await world.cfgctl("--json", "flag", "enable", search, "--propose", "--comment=Try"));
  await world.call("releases/start", { id: change_set, plan: { manual: true } });

  const rules = await open("/rules?tab=protection");
  await button(rules, `Edit ${prefix}`).click();
  await field(rules, "Kill switch").selectOption("viewers");
  await inspect(rules, "kill-switch-dialog");
  await answer(rules);
  await sees(row(rules, prefix), "viewers may turn flags off");
  await inspect(rules, "kill-switch-rule");

  const page = await open(`/application?prefix=${prefix}`, { user: "viewer" });
  const control = page.getByRole("switch", { name: checkout, exact: true });
  await control.click();
  await answer(page);
  await sees(page, "checkout is off.");
  assert.match((await world.get(checkout)) ?? "", /cfgstore-off/);
  await until(() => control.isDisabled());

  const canary = button(page, `Turn off in the canary: ${search}`);
  await canary.click();
  await answer(page);
  await sees(page, `Release ${change_set} is undone.`);
  await gone(canary);

  await go(page, `/key?key=${prefix}flags/map`);
  await button(page, "Turn off now").click();
  await answer(page);
  await sees(page, "map is off.");
  await gone(button(page, "Turn off now"));
  const again = JSON.parse(await world.cfgctl("--json", "flag", "enable", checkout, "--propose", "--comment=Again"));
  defer(() => world.call("changesets/discard", { id: again.change_set }));
  await go(page, `/changes?id=${again.change_set}`);
  await sees(page, `A kill switch has turned ${checkout} off`);
});
