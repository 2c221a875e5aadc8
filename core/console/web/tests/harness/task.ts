import type { Browser, Page } from "playwright-core";
import { enter, preferJson } from "./browser";
import { type Depth, inspect } from "./inspect";
import { Profile } from "./profile";
import type { World } from "./world";

/** What the browser logs while a server is away. */
export const OUTAGE = /status of (408|50[0234])|net::ERR_/;

const inspected = new Set<string>();
let count = 0;

/** One run of a test. The functions are bound, so a test can destructure them. */
export class Task<W extends World = World> {
  private readonly number = ++count;
  /** A prefix below /shop/ that no other test uses. */
  readonly prefix = `/shop/t${this.number}/`;
  private readonly pages: Page[] = [];
  private readonly releases: (() => unknown)[] = [];
  private readonly allowed: RegExp[] = [];
  private readonly logged: string[] = [];
  private readonly faults: string[] = [];
  private readonly deferred: (() => unknown)[] = [];

  constructor(
    readonly world: W,
    private readonly browser: Browser,
    private readonly depth: Depth,
  ) {}

  /** Opens a route such as `/keys` in a new tab, after the login. It shows JSON, unless `forms` keeps the default. */
  open = async (route: string, options: { user?: string; address?: string; forms?: boolean } = {}): Promise<Page> => {
    const address = options.address ?? (await this.world.address());
    const page = await this.blank(address);
    if (!options.forms) await preferJson(page);
    await enter(page, address, route, options.user);
    return page;
  };

  /** Opens an empty tab, which may send requests only to the origins of `addresses`. */
  blank = async (...addresses: string[]): Promise<Page> => {
    const origins = addresses.map((address) => new URL(address).origin);
    const profile = await Profile.take(this.browser);
    this.releases.push(() => profile.release(origins));
    const { context } = profile;
    const page = await context.newPage();
    this.pages.push(page);
    context.on("weberror", (event) => this.faults.push(`uncaught: ${event.error().stack}`));
    context.on("console", (message) => {
      if (message.type() === "error") this.logged.push(`${message.text()} ${message.location().url}`);
    });
    context.on("request", (request) => {
      const { host, origin, href } = new URL(request.url());
      if (host && !origins.includes(origin)) this.faults.push(`request to another host: ${href}`);
    });
    return page;
  };

  /** Declares errors that the browser may log. A line ends with its URL: `/status of 403.*kv\/put/`. */
  allow = (...patterns: RegExp[]): void => {
    this.allowed.push(...patterns);
  };

  /** Runs axe on a screen that has finished loading. A quick run does that once for each name. */
  inspect = async (page: Page, name: string): Promise<void> => {
    if (inspected.has(name) && !this.depth.all) return;
    inspected.add(name);
    this.faults.push(...(await inspect(page, `${name}-${this.world.name}`, this.depth)));
  };

  /** Kills the leader, allows the errors of the outage, and waits for a new leader. */
  killLeader = (): Promise<void> => {
    this.allow(OUTAGE);
    return this.world.killLeader();
  };

  /** Runs `action` after the test, also if that fails. */
  defer = (action: () => unknown): void => {
    this.deferred.unshift(action);
  };

  /** Returns the text of each tab, which helps to explain a failure. */
  async describe(): Promise<string[]> {
    const texts = this.pages.map(async (page, index) => {
      const path = `${this.depth.screenshots}/failure-${this.number}-${index}.png`;
      if (this.depth.screenshots) await page.screenshot({ path, caret: "initial", timeout: 5000 });
      const text = await page.locator("body").innerText({ timeout: 5000 });
      return `${page.url()} shows: ${text.replace(/\s+/g, " ").slice(0, 1000)}`;
    });
    return Promise.all(texts.map((text) => text.catch(() => "a tab is closed or does not respond")));
  }

  /** Cleans up, and returns what went wrong beside the test's own assertions. */
  async finish(): Promise<string[]> {
    const errors = this.logged.filter((line) => !this.allowed.some((pattern) => pattern.test(line)));
    const faults = [...new Set([...this.faults, ...errors.map((line) => `the browser logged: ${line}`)])];
    for (const action of [...this.releases, ...this.deferred]) {
      try {
        await action();
      } catch (error) {
        faults.push(`while cleaning up: ${error}`);
      }
    }
    return faults;
  }
}
