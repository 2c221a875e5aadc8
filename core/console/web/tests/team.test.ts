import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { button, connected, editor, save, sees, write } from "./controls";
import { freePort, logIn, preferJson, type Task, temporaryDirectory, test, until } from "./harness";
import { installed, Process } from "./harness/processes";
import { Server } from "./harness/world";
import { Provider } from "./sso/provider";
import { CLIENT, Member } from "./sso/site";

const OWN = { only: "embedded" } as const;

async function start({ defer }: Task, port: number, flags: string[] = []): Promise<Member> {
  const member = new Member(port, new Server(["--bcrypt-cost=4", ...flags]));
  defer(() => member.server.kill());
  await member.server.start();
  await member.cfgctl("auth", "init");
  return member;
}

for (const isProxied of [false, true]) {
  test(`the printed login works ${isProxied ? "behind nginx" : "with a certificate"}`, { ...OWN, slow: isProxied }, async (task) => {
    const [member, dir] = [await start(task, await freePort()), temporaryDirectory()];
    const url = `https://127.0.0.1:${member.port}`;
    await member.cfgctl("tls", "init", `--dir=${dir}`, "--member=web=127.0.0.1");
    await member.cfgctl("put", "/fee", "111");
    const options = isProxied
      ? ["--behind-proxy", `--listen=127.0.0.1:${await freePort()}`]
      : [`--cert-file=${dir}/web.crt`, `--key-file=${dir}/web.key`];
    const printed = await member.cfgctl("console", "enable", url, ...options);
    if (isProxied) {
      const paths = ["client_body", "fastcgi", "proxy", "scgi", "uwsgi"].map((kind) => `${kind}_temp_path ${dir}/temp;`);
      writeFileSync(
        `${dir}/nginx.conf`,
        `daemon off; master_process off; pid ${dir}/nginx.pid; events {}
        http { access_log off; ${paths.join(" ")}
          server { listen 127.0.0.1:${member.port} ssl; ssl_certificate ${dir}/web.crt; ssl_certificate_key ${dir}/web.key;
            ${printed.match(/location .*/)} } }`,
      );
      const nginx = new Process(installed("nginx"), ["-c", `${dir}/nginx.conf`, "-e", `${dir}/nginx.log`]);
      task.defer(() => nginx.kill());
      await until(() => fetch(member.address));
    }
    const page = await task.blank(url);
    await preferJson(page);
    await page.goto(`${url}/#/key?key=/fee`);
    await logIn(page, "admin", printed.match(/only once: (\S+)/)?.[1]);
    await connected(page);
    await sees(editor(page), "111");
    await member.cfgctl("put", "/fee", "222");
    await sees(editor(page), "222");
    await write(page, "333");
    await save(page);
    assert.match(await member.cfgctl("history", "/fee"), /admin/);
  });
}

test("single sign-on starts once its secret is readable", { ...OWN, slow: true }, async (task) => {
  const [provider, port, secret] = [await Provider.create(), await freePort(), `${temporaryDirectory()}/secret`];
  task.defer(() => provider.stop());
  const member = await start(task, port, [
    `--oidc-issuer=${provider.issuer}`,
    `--oidc-client-id=${CLIENT.id}`,
    `--oidc-client-secret-file=${secret}`,
    `--oidc-redirect-url=http://127.0.0.1:${port}/`,
    "--oidc-role=/shop/developers=root",
  ]);
  await member.cfgctl("console", "enable", member.address);
  assert.match(await member.cfgctl("cluster", "status"), /--oidc-client-secret-file/);
  writeFileSync(secret, CLIENT.secret);
  await until(() => member.ask("console/sso/start"));
  const page = await task.blank(member.address, provider.issuer);
  await page.goto(member.address);
  await button(page, "Log in with single sign-on").click();
  await sees(page.locator(".account"), "Alice Example");
});
