// An application with two environments, its invited colleagues, and its web servers.
import { writeFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { base64, passwordOf, type Task, temporaryDirectory, until } from "./harness";
import type { Cluster } from "./harness/cluster";
import { built, installed, Process } from "./harness/processes";

export class Shop {
  readonly name: string;
  readonly table: string;
  readonly settings: string;

  constructor(
    private readonly task: Task<Cluster>,
    private readonly prefix = task.prefix,
  ) {
    this.name = prefix.slice(1, -1);
    this.table = `/application?prefix=${prefix}`;
    this.settings = `${this.table}&tab=settings`;
  }

  static async create(task: Task<Cluster>): Promise<Shop> {
    const shop = new Shop(task);
    for (const each of ["staging", "prod"]) await shop.set(each, { DB_USERNAME: "shop1", DB_PASSWORD: `hunter-${each}`, MAIL_HOST: "old.test" });
    return shop;
  }

  async set(environment: string, values: Record<string, string>): Promise<void> {
    const variables = Object.entries(values).map(([name, template]) => ({ name, template }));
    await this.task.world.call("environments/write", { environment: `${this.name}/${environment}`, variables, create: true });
  }

  /** Returns how many revisions have last written these keys of the application. */
  async countRevisions(...paths: string[]): Promise<number> {
    const found = await Promise.all(paths.map((path) => this.task.world.call("kv/range", { key: base64(this.prefix + path) })));
    return new Set(found.map(({ kvs }) => kvs[0].mod_revision)).size;
  }

  async protect(...options: string[]): Promise<void> {
    const { world, defer } = this.task;
    await world.cfgctl("protect", "set", `${this.prefix}prod/`, "--approvals=1", `--role=cfgstore:approver:${this.name}/prod`, ...options);
    defer(() => world.cfgctl("protect", "remove", `${this.prefix}prod/`));
  }

  userOf(role: string): string {
    return `${role}@${this.name.replace("/", ".")}`;
  }

  /** Invites a colleague, and opens the table as them. */
  async invite(role: "viewer" | "editor" | "approver", scope = this.name): Promise<Page> {
    const { world, open, defer } = this.task;
    const user = this.userOf(role);
    const { link } = await world.call("invitations/create", { user, role, scope, console_url: await world.address() });
    await world.call("invitations/accept", { secret: link.split("=")[1], password: passwordOf(user) });
    defer(() => world.call("auth/user/delete", { name: user }));
    return open(this.table, { user, forms: true });
  }

  /** Starts a host with a directory that is linked to an environment. */
  async addHost(environment: string) {
    const { world, defer } = this.task;
    const name = `${this.name}/${environment}`;
    // Other tests must not find this host among the readers of their keys.
    const user = `agent-${temporaryDirectory().slice(-6)}`;
    await world.call("auth/user/add", { name: user, password: passwordOf(user) });
    await world.call("auth/user/grant", { user, role: `cfgstore:viewer:${name}` });
    await world.call("secrets/grant", { environment: name, grants: { agents: [user] } });
    defer(() => world.call("auth/user/delete", { name: user }));
    const server = await world.agent(user);
    defer(() => server.stop());
    const [settings, site] = [temporaryDirectory(), temporaryDirectory()];
    writeFileSync(`${settings}/cfgstore.ini`, `extension=${built("cfgstore.so")}\ncfgstore.data_dir=${server.dataDir}\ncfgstore.autostart=0\n`);
    writeFileSync(`${site}/index.php`, "<?php echo implode(':', array_map('getenv', array_slice($argv, 1)));");
    const variables = [`CFGSTORE_LINKS=${server.links}`, `CFGSTORE_DATA_DIR=${server.dataDir}`, `PHP_INI_SCAN_DIR=${settings}`];
    const run = (...words: string[]) => new Process("env", [...variables, ...words]).output();
    const cfgctl = (...words: string[]) => run(built("cfgctl"), "--no-start", "--timeout=60", ...words);
    await until(() => cfgctl("env", "link", name, site));
    /** Returns what a PHP script in that directory gets for these variables. */
    const php = (...names: string[]) => run(installed("php"), `${site}/index.php`, ...names);
    /** Writes the directory's `.env` from a linked command. */
    const saveSettings = (lines: string) => {
      writeFileSync(`${site}/settings.php`, "<?php file_put_contents(__DIR__ . '/.env', $argv[1]);");
      return run(installed("php"), `${site}/settings.php`, lines);
    };
    return { server, cfgctl, php, saveSettings };
  }
}
