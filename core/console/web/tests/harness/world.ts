import http from "node:http";
import https from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { built, Process, SHARED_MEMORY, temporaryDirectory } from "./processes";
import { TIMEOUT_MS } from "./wait";

export type WorldName = "embedded" | "cluster";
// biome-ignore lint/suspicious/noExplicitAny: a test's assertions check the shape of a response.
export type Json = any;

export const base64 = (value: string | Uint8Array) => Buffer.from(value).toString("base64");
export const passwordOf = (user: string) => `${user}-password`;

/** Returns the text of a response. An error has the HTTP `status`. */
export async function request(options: https.RequestOptions, body?: string): Promise<string> {
  const response = await new Promise<http.IncomingMessage>((done, fail) => {
    (options.ca ? https : http)
      .request({ ...options, agent: false }, done)
      .on("error", fail)
      .end(body);
  });
  const [status, content] = [response.statusCode, await text(response)];
  if (status !== 200) throw Object.assign(new Error(`${options.path}: ${status} ${content}`), { status });
  return content;
}

/** Calls the JSON gateway. A stream gives the list of its results. */
export async function post(server: https.RequestOptions, path: string, body: object, headers = {}): Promise<Json> {
  const content = await request({ ...server, method: "POST", path: `/v3/${path}`, headers }, JSON.stringify(body));
  const messages = (content.match(/.+/g) ?? []).map((line) => JSON.parse(line));
  return messages[0]?.result ? messages.map((message) => message.result ?? message) : messages[0];
}

/** A member or an agent. */
export class Server {
  readonly dataDir = join(temporaryDirectory(), "store");
  readonly socket = join(this.dataDir, "cfgstore.sock");
  /** The file with the links of its host. */
  readonly links = join(temporaryDirectory(), "links");
  private readonly mirrorDir = join(temporaryDirectory(SHARED_MEMORY), "mirror");
  private process?: Process;

  constructor(private readonly flags: string[] = []) {}

  /** Does nothing if the server runs. */
  async start(): Promise<this> {
    if (this.process?.isRunning) return this;
    const places = [`--data-dir=${this.dataDir}`, `--mirror-dir=${this.mirrorDir}`];
    this.process = new Process("env", [`CFGSTORE_LINKS=${this.links}`, built("cfgstored"), ...places, ...this.flags]);
    await this.process.printed(/ serving: /);
    return this;
  }

  /** Waits for the next line of the log that matches. */
  async printed(pattern: RegExp): Promise<void> {
    await (this.process as Process).printed(pattern);
  }

  /** Unlike a killed agent, a stopped one is no silent host for later tests. */
  async stop(): Promise<void> {
    await this.process?.kill("SIGTERM");
  }

  /** The server keeps its connections, but responds to nothing until it is killed. */
  freeze(): void {
    this.process?.signal("SIGSTOP");
  }

  async kill(): Promise<void> {
    await this.process?.kill();
  }
}

/** A running `cfgctl ui`. */
export class Ui extends Process {
  private isUsed = false;

  constructor(flags: string[]) {
    super(built("cfgctl"), ["ui", "--no-open", ...flags]);
  }

  /** Returns an address with an unused code. */
  address(): Promise<string> {
    if (this.isUsed) this.child.stdin.write("\n");
    this.isUsed = true;
    return this.printed(/http:\/\/127\.0\.0\.1:\d+\/#code=\S+(?=\s)/);
  }
}

export interface CallOptions {
  /** The default is root. The embedded store has no users, and ignores it. */
  user?: string;
  comment?: string;
}

/** A store with a console. Its methods prepare and inspect the store without the browser. */
export abstract class World {
  abstract readonly name: WorldName;
  /** The server behind the console. */
  abstract readonly server: Server;

  /** Returns the address at which a user starts. */
  abstract address(): Promise<string>;
  /** Starts the servers that do not run, and waits until the store works. */
  abstract start(): Promise<void>;
  abstract stop(): Promise<void>;
  /** Kills the leader with SIGKILL. Returns when there is a leader again. */
  abstract killLeader(): Promise<void>;
  protected abstract flags(user: string): string[];
  protected abstract post(path: string, body: object, headers: object, user: string): Promise<Json>;

  /** Calls a path below /v3/, such as `kv/range`. */
  call(path: string, body: object = {}, { user = "root", comment }: CallOptions = {}): Promise<Json> {
    return this.post(path, body, comment ? { "Cfgstore-Comment": encodeURIComponent(comment) } : {}, user);
  }

  /** Returns the revision. */
  async put(key: string, value: string | Uint8Array, options?: CallOptions): Promise<number> {
    return Number((await this.call("kv/put", { key: base64(key), value: base64(value) }, options)).header.revision);
  }

  async get(key: string): Promise<string | undefined> {
    const { kvs } = await this.call("kv/range", { key: base64(key) });
    return kvs && Buffer.from(kvs[0].value ?? "", "base64").toString();
  }

  /** Runs cfgctl as root, and returns its output. */
  cfgctl(...args: string[]): Promise<string> {
    return this.startCfgctl(...args).output();
  }

  startCfgctl(...args: string[]): Process {
    return new Process(built("cfgctl"), [...this.flags("root"), `--timeout=${TIMEOUT_MS / 1000}`, ...args]);
  }

  /** Starts a further `cfgctl ui`. */
  ui(flags: string[] = [], user = "root"): Ui {
    return new Ui([...this.flags(user), `--timeout=${TIMEOUT_MS / 1000}`, ...flags]);
  }
}
