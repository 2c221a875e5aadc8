// Processes, directories and ports that end with this process.

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { until } from "./wait";

export const REPOSITORY = resolve("../../..");
const ROOT = mkdtempSync(join(tmpdir(), "cfgstore-console-"));
/** PHP counts its requests only beside a mirror on a tmpfs. */
export const SHARED_MEMORY = mkdtempSync("/dev/shm/cfgstore-console-");
const running = new Set<Process>();

process.on("exit", () => {
  for (const child of running) void child.kill();
  for (const directory of [ROOT, SHARED_MEMORY]) rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
});
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1));

/** No setting of the developer may lead a program to a real store. */
const ENVIRONMENT = {
  PATH: process.env.PATH,
  HOME: ROOT,
  CFGSTORE_DATA_DIR: join(ROOT, "default"),
  CFGSTORE_CONFIG: "/dev/null",
  CFGSTORE_CONSOLE_DIR: process.env.CFGSTORE_CONSOLE_DIR && resolve(process.env.CFGSTORE_CONSOLE_DIR),
};

export function temporaryDirectory(parent = ROOT): string {
  return mkdtempSync(`${parent}/`);
}

export function built(name: string): string {
  const path = resolve(REPOSITORY, process.env.CFGSTORE_BUILD_DIR ?? "build", name);
  if (!existsSync(path)) throw new Error(`${path} is missing; run make build, or set CFGSTORE_BUILD_DIR`);
  return path;
}

/** Returns the first of the programs that is installed. */
export function installed(...names: string[]): string {
  const directories = `${process.env.PATH}:/usr/sbin`.split(":");
  const path = names.flatMap((name) => directories.map((directory) => resolve(directory, name))).find(existsSync);
  if (!path) throw new Error(`${names[0]} is not on PATH; run make setup-test`);
  return path;
}

export class Process {
  readonly child: ChildProcessWithoutNullStreams;
  private readonly ended: Promise<number | null>;
  private stdout = "";
  private unread = "";

  constructor(program: string, args: string[]) {
    // With a group of its own, the workers of a server can be killed with it.
    this.child = spawn(program, args, { env: ENVIRONMENT, detached: true });
    running.add(this);
    const note = (text: unknown) => {
      this.unread += text;
    };
    this.child.stdout.setEncoding("utf8").on("data", (text) => {
      this.stdout += text;
      note(text);
    });
    this.child.stderr.setEncoding("utf8").on("data", note);
    this.child.stdin.on("error", note);
    this.child.on("error", note).on("exit", () => running.delete(this));
    this.ended = new Promise((done) => this.child.on("close", done));
  }

  get isRunning(): boolean {
    return running.has(this);
  }

  /** Waits for the next output that matches, and returns the match. */
  async printed(pattern: RegExp): Promise<string> {
    await until(() => pattern.test(this.unread) || !this.isRunning).catch(() => {});
    const match = pattern.exec(this.unread);
    if (!match) throw this.failure(`did not print ${pattern}`);
    this.unread = this.unread.slice(match.index + match[0].length);
    return match[0];
  }

  /** Waits for a successful end, and returns the standard output. */
  async output(): Promise<string> {
    this.child.stdin.end();
    const code = await this.ended;
    if (code !== 0) throw this.failure(`exited with ${code}`);
    return this.stdout;
  }

  signal(name: NodeJS.Signals): void {
    try {
      if (this.isRunning && this.child.pid) process.kill(-this.child.pid, name);
    } catch (error) {
      // Node collects all children that have ended before it reports the first of them.
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  }

  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    this.signal(signal);
    await this.ended;
  }

  private failure(what: string): Error {
    return new Error(`${this.child.spawnargs.join(" ")} ${what}:\n${this.unread.slice(-2000)}`);
  }
}

function listen(port: number): Promise<Server | undefined> {
  const server = createServer().unref();
  return new Promise((done) => server.on("error", () => done(undefined)).listen(port, "127.0.0.1", () => done(server)));
}

/** Returns a port that stays free while its server restarts: neither the kernel nor the Rust tests use this range. */
export async function freePort(): Promise<number> {
  for (let port = 11_000; port < 12_000; port += 2) {
    // Holding the next port keeps other calls and other runs away until this process exits.
    const reservation = await listen(port + 1);
    const probe = reservation && (await listen(port));
    if (probe) return new Promise((done) => probe.close(() => done(port)));
  }
  throw new Error("no port is free");
}
