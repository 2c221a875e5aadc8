import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { button, field, gone, row, sees, storage, table } from "./controls";
import { freePort, go, passwordOf, test, Ui } from "./harness";
import { built, Process } from "./harness/processes";
import { post, Server } from "./harness/world";

const cfgctl = ({ dataDir }: Server, ...words: string[]) =>
  new Process(built("cfgctl"), [`--data-dir=${dataDir}`, "--no-start", "--timeout=60", ...words]).output();
const placement = async () => ["--address=127.0.0.1", `--port=${await freePort()}`, `--peer-port=${await freePort()}`];

async function command(page: Page): Promise<string[]> {
  await gone(field(page, "Command"));
  await button(page, "Create command").click();
  const words = (await field(page, "Command").inputValue()).split(" ");
  assert.doesNotMatch(words.join(" "), /cfg1_/);
  return [...words, await field(page, "Token").inputValue()];
}

test("the offered commands add machines, whose failure shows", { only: "embedded" }, async (task) => {
  const address = `http://127.0.0.1:${await freePort()}`;
  const [a, b, web] = [new Server([`--listen-console-urls=${address}`, "--bcrypt-cost=4"]), new Server(), new Server()];
  task.defer(() => Promise.all([a, b, web].map((server) => server.kill())));
  await Promise.all([a, b, web].map((server) => server.start()));
  const call = (path: string, body = {}) => post({ socketPath: a.socket }, path, body);
  for (const name of ["root", "viewer"]) await call("auth/user/add", { name, password: passwordOf(name) });
  await cfgctl(a, "cluster", "create", "--keep-users", "--name=alpha", ...(await placement()));

  for (const environment of ["blog/prod", "blog/dev"]) {
    await call("environments/write", { environment, variables: [{ name: "DB_PASSWORD", template: "hunter2" }], create: true });
  }

  const page = await task.open("/cluster", { address: `${address}/`, user: "root" });
  await sees(page, "It takes three members");
  assert.equal((await call("tokens/list")).tokens.length, 2, "only those of `cluster create`");
  await field(page, "Prefix").fill("/shop/");
  await field(page, "blog/prod").check();
  await task.inspect(page, "cluster-add-machine");
  await cfgctl(web, ...(await command(page)).slice(2), "--name=web1");
  await assert.rejects(cfgctl(web, "put", "/other", "1"), /denied/);
  const printSecret = (environment: string) => cfgctl(web, "env", "run", environment, "--", "printenv", "DB_PASSWORD");
  assert.match(await printSecret("blog/prod"), /hunter2/);
  await cfgctl(web, "put", "/blog/prod.state/down", "1");
  await assert.rejects(cfgctl(web, "env", "set", "blog/prod", "DB_HOST=other"), /--write-variables/);
  await assert.rejects(printSecret("blog/dev"), /blog\/dev/);
  await field(page, "Join as").selectOption("member");
  await cfgctl(b, ...(await command(page)).slice(2), "--name=beta", ...(await placement()));
  await b.kill();
  await sees(page, "cfgctl cluster remove beta");
  await sees(row(table(page, "Members and hosts"), "web1"), "up");
  assert.doesNotMatch(await storage(page), /cfg1_/);
  await task.inspect(page, "cluster-health");
  await go(page, "/cluster?tab=hosts");
  await row(table(page, "Hosts"), web.dataDir).waitFor();

  const own = await task.open("/cluster?tab=login", { address: `${address}/`, user: "viewer" });
  assert.match((await command(own)).join(" "), /^cfgctl login cfg1_\S+$/);
  assert.match(await cfgctl(a, "token", "list"), /viewer/);
  await task.inspect(own, "cluster-login");
});

test("the commands for a store without logins open a console with one", { only: "embedded", slow: true }, async (task) => {
  const server = await new Server(["--bcrypt-cost=4"]).start();
  const ui = new Ui([`--data-dir=${server.dataDir}`, "--no-start"]);
  task.defer(() => Promise.all([ui.kill(), server.kill()]));
  const page = await task.open("/access?tab=invitations", { address: await ui.address() });
  await sees(page, "This store has no logins yet");
  const [create = "", enable = ""] = await page.locator("code", { hasText: "sudo" }).allInnerTexts();
  await page.close();

  const port = String(await freePort());
  await cfgctl(server, ...create.split(" ").slice(2), ...(await placement()).slice(1));
  await cfgctl(server, ...enable.replace("2390", port).split(" ").slice(2));
  assert.equal((await (await fetch(`http://127.0.0.1:${port}/console/info`)).json()).login, "password");
});
