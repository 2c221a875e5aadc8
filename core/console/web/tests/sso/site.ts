// Members whose console uses single sign-on.

import { writeFileSync } from "node:fs";
import { built, freePort, Process, temporaryDirectory } from "../harness/processes";
import { until } from "../harness/wait";
import { base64, type Json, passwordOf, post, Server } from "../harness/world";

export const CLIENT = { id: "console", secret: "s3cret &+:%" };

export function file(content: string): string {
  const path = `${temporaryDirectory()}/file`;
  writeFileSync(path, content);
  return path;
}

export class Member {
  constructor(
    readonly port: number,
    readonly server: Server,
  ) {}

  get address(): string {
    return `http://127.0.0.1:${this.port}/`;
  }

  /** Calls the console's port. An error has the status and the message. */
  async ask(path: string, body: object = {}, headers = {}): Promise<Json> {
    const init = { method: "POST", body: JSON.stringify(body), headers: { Connection: "close", ...headers } };
    const response = await fetch(this.address + path, init);
    const json = await response.json();
    if (!response.ok) throw new Error(`${response.status} ${json.message}`);
    return json;
  }

  call(token: string, path: string, body: object = {}, headers = {}): Promise<Json> {
    return this.ask(`v3/${path}`, body, { Authorization: token, ...headers });
  }

  /** Calls the socket, whose owner has all rights. */
  admin(path: string, body: object = {}): Promise<Json> {
    return post({ socketPath: this.server.socket }, path, body);
  }

  cfgctl(...args: string[]): Promise<string> {
    return new Process(built("cfgctl"), [`--endpoints=unix://${this.server.socket}`, "--timeout=90", ...args]).output();
  }

  /** The roles `authors` and `leads` may write below /shop/, and a lead must approve below /shop/prod/. */
  async addUsers(): Promise<void> {
    await until(() => this.admin("kv/range", { key: base64("/") }));
    await this.admin("auth/user/add", { name: "root", password: passwordOf("root") });
    await this.admin("auth/user/grant", { user: "root", role: "root" });
    const perm = { permType: "READWRITE", key: base64("/shop/"), range_end: base64("/shop0") };
    for (const name of ["authors", "leads"]) {
      await this.admin("auth/role/add", { name });
      await this.admin("auth/role/grant", { name, perm });
    }
    await this.admin("auth/enable");
    await until(() => this.admin("protection/set", { rule: { prefix: base64("/shop/prod/"), approvals: 1, role: "leads" } }));
  }
}

/** Returns members that have not been started. The provider returns the browser to the first one. */
export async function members(issuer: string, flags: string[] = [], count = 1): Promise<[Member, ...Member[]]> {
  const plans = [];
  while (plans.length < count) plans.push({ port: await freePort(), peer: `http://127.0.0.1:${await freePort()}` });
  const common = [
    "--bcrypt-cost=4",
    `--oidc-issuer=${issuer}`,
    `--oidc-client-id=${CLIENT.id}`,
    `--oidc-client-secret-file=${file(`\ufeff${CLIENT.secret}\r\n`)}`,
    `--oidc-redirect-url=http://127.0.0.1:${plans[0].port}/`,
    "--oidc-role=/shop/developers=authors",
    "--oidc-role=/shop/leads=leads;cn=admins,dc=example=root",
    ...flags,
  ];
  const cluster = `--initial-cluster=${plans.map(({ peer }, index) => `m${index}=${peer}`).join()}`;
  return plans.map(({ port, peer }, index) => {
    const own = [`--name=m${index}`, `--listen-peer-urls=${peer}`, `--listen-client-urls=unix://${temporaryDirectory()}/s`];
    // A busy machine must not cause elections.
    const peers = count > 1 ? [...own, cluster, "--heartbeat-interval=500", "--election-timeout=4000"] : [];
    return new Member(port, new Server([`--listen-console-urls=http://127.0.0.1:${port}`, ...peers, ...common]));
  }) as [Member, ...Member[]];
}

/** Returns the id of a change set that needs the approval of a lead. */
export async function propose(member: Member, token: string): Promise<string> {
  const apply = { entries: [{ key: base64("/shop/prod/limit"), value: base64("7") }] };
  return (await member.call(token, "changesets/propose", { description: "Raise the limit", apply })).change_set.id;
}
