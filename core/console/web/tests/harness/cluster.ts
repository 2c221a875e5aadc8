import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { built, freePort, Process, temporaryDirectory } from "./processes";
import { until } from "./wait";
import { base64, type Json, passwordOf, post, request, Server, World } from "./world";

/** Each user has one role, which covers /shop/. */
const USERS = [
  { user: "author", role: "authors", permType: "READWRITE" },
  { user: "lead", role: "leads", permType: "READWRITE" },
  { user: "viewer", role: "viewers", permType: "READ" },
];

interface Member {
  server: Server;
  port: number;
}

interface Killing {
  /** 0 selects member a, to which `cfgctl ui` connects first. `call` then fails until `start`. */
  index?: number;
  /** Runs while the leader is frozen, so that the calls which it causes are under way when the leader dies. */
  before?: () => Promise<unknown>;
}

const url = (port: number) => `https://127.0.0.1:${port}`;

/** The members a, b and c, with TLS and users. Member a serves the console. */
export class Cluster extends World {
  readonly name = "cluster";
  private readonly tokens = new Map<string, string>();

  private constructor(
    private readonly tls: string,
    private readonly members: [Member, ...Member[]],
    private readonly consoleUrl: string,
  ) {
    super();
  }

  static async create(): Promise<Cluster> {
    const [tls, names, consoleUrl] = [temporaryDirectory(), ["a", "b", "c"], url(await freePort())];
    const subjects = names.map((name) => `--member=${name}=127.0.0.1`);
    await new Process(built("cfgctl"), ["tls", "init", `--dir=${tls}`, ...subjects]).output();
    writeFileSync(`${tls}/master.key`, base64(randomBytes(32)), { mode: 0o600 });
    const plans = await Promise.all(
      names.map(async (name) => ({ name, port: await freePort(), peer: url(await freePort()) })),
    );
    const members = plans.map(({ name, port, peer }) => ({
      port,
      server: new Server([
        `--name=${name}`,
        `--listen-client-urls=${url(port)}`,
        `--listen-peer-urls=${peer}`,
        `--initial-cluster=${plans.map((plan) => `${plan.name}=${plan.peer}`).join()}`,
        `--cert-file=${tls}/${name}.crt`,
        `--key-file=${tls}/${name}.key`,
        `--peer-cert-file=${tls}/peer/${name}.crt`,
        `--peer-key-file=${tls}/peer/${name}.key`,
        `--peer-trusted-ca-file=${tls}/peer/ca.crt`,
        `--master-key-file=${tls}/master.key`,
        "--bcrypt-cost=4",
        // A busy machine must not cause elections.
        "--heartbeat-interval=500",
        "--election-timeout=4000",
        ...(name === "a" ? [`--listen-console-urls=${consoleUrl}`] : []),
      ]),
    }));
    const cluster = new Cluster(tls, members as [Member, ...Member[]], consoleUrl);
    await cluster.start();
    await cluster.addUsers();
    return cluster;
  }

  get server(): Server {
    return this.members[0].server;
  }

  async address(): Promise<string> {
    return `${this.consoleUrl}/`;
  }

  async start(): Promise<void> {
    await Promise.all(this.members.map(({ server }) => server.start()));
    for (const member of this.members) await until(() => this.ask(member, "kv/range", { key: base64("/") }));
  }

  async stop(): Promise<void> {
    await Promise.all(this.members.map(({ server }) => server.kill()));
  }

  /** The console of a member ends with it, so by default the leadership first moves to member b. */
  async killLeader({ index = 1, before }: Killing = {}): Promise<void> {
    await this.start();
    await until(async () => {
      const statuses = await Promise.all(this.members.map((member) => this.ask(member, "maintenance/status")));
      const leader = this.members[statuses.findIndex(({ header, leader }) => header.member_id === leader)];
      if (leader === this.members[index]) return true;
      const targetID = statuses[index].header.member_id;
      if (leader) await this.ask(leader, "maintenance/transfer-leadership", { targetID });
      return false;
    });
    const { server } = this.members[index] as Member;
    server.freeze();
    try {
      await before?.();
    } finally {
      await server.kill();
    }
    for (const member of this.members.filter((_, other) => other !== index)) {
      await until(() => this.ask(member, "kv/range", { key: base64("/") }));
    }
  }

  /** Returns how many calls of a gRPC method, such as `Review`, the console's member has received. */
  async received(method: string): Promise<number> {
    const metrics = await request({ ...this.reach(this.members[0]), path: "/metrics" });
    return Number(
      new RegExp(`^grpc_server_started_total{.*grpc_method="${method}".*} (\\d+)`, "m").exec(metrics)?.[1] ?? 0,
    );
  }

  /** Starts an agent that logs in as `user`, and knows the members with these indexes. */
  agent(user = "root", indexes = [0, 1, 2]): Promise<Server> {
    return new Server(
      this.flags(
        user,
        this.members.filter((_, index) => indexes.includes(index)),
      ),
    ).start();
  }

  protected flags(user: string, members: Member[] = this.members): string[] {
    const file = `${temporaryDirectory()}/password`;
    writeFileSync(file, passwordOf(user), { mode: 0o600 });
    const endpoints = members.map(({ port }) => url(port)).join();
    return [`--endpoints=${endpoints}`, `--cacert=${this.tls}/ca.crt`, `--user=${user}`, `--password-file=${file}`];
  }

  protected post(path: string, body: object, headers: object, user: string) {
    return this.ask(this.members[0], path, body, headers, user);
  }

  private reach({ port }: Member) {
    return { host: "127.0.0.1", port, ca: readFileSync(`${this.tls}/ca.crt`) };
  }

  private async ask(member: Member, path: string, body = {}, headers = {}, user = "root"): Promise<Json> {
    const server = this.reach(member);
    const send = (token?: string) => post(server, path, body, token ? { ...headers, Authorization: token } : headers);
    try {
      return await send(this.tokens.get(user));
    } catch (error) {
      if (!/: 401 |user name is empty/.test(String(error))) throw error;
      const { token } = await post(server, "auth/authenticate", { name: user, password: passwordOf(user) });
      this.tokens.set(user, token);
      return send(token);
    }
  }

  private async addUsers(): Promise<void> {
    for (const { user, role } of [{ user: "root", role: "root" }, ...USERS]) {
      await this.call("auth/user/add", { name: user, password: passwordOf(user) });
      await this.call("auth/role/add", { name: role });
      await this.call("auth/user/grant", { user, role });
    }
    for (const { role, permType } of USERS) {
      const perm = { permType, key: base64("/shop/"), range_end: base64("/shop0") };
      await this.call("auth/role/grant", { name: role, perm });
    }
    await this.call("auth/enable");
  }
}
