import type { Browser, BrowserContext, CDPSession, Page } from "playwright-core";
import { newPage } from "./browser";

const idle: Profile[] = [];

/**
 * A context of the browser, which serves one tab of one test at a time. A blank tab keeps its renderer alive, so that
 * the next test finds the page, axe and Playwright's scripts compiled.
 */
export class Profile {
  private constructor(
    readonly context: BrowserContext,
    private readonly keeper: Page,
    private readonly session: CDPSession,
  ) {}

  /** Returns a profile without stored data, which no other tab uses. */
  static async take(browser: Browser): Promise<Profile> {
    return idle.pop() ?? Profile.create(browser);
  }

  private static async create(browser: Browser): Promise<Profile> {
    const keeper = await newPage(browser);
    const context = keeper.context();
    await context.addInitScript(() => {
      addEventListener("securitypolicyviolation", (event) => {
        console.error(`policy violation: ${event.violatedDirective} ${event.blockedURI} ${event.sample}`);
      });
    });
    return new Profile(context, keeper, await context.newCDPSession(keeper));
  }

  /** Closes the test's tabs, and undoes what it has done to the context and stored for `origins`. */
  async release(origins: string[]): Promise<void> {
    const { context, keeper, session } = this;
    // Such a tab shows files, whose stored data has no origin by which to clear it.
    if (origins.length === 0) return context.close();
    context.removeAllListeners("weberror").removeAllListeners("console").removeAllListeners("request");
    for (const page of context.pages()) if (page !== keeper) await page.close();
    await Promise.all([
      context.setOffline(false),
      context.clearPermissions(),
      ...origins.map((origin) => session.send("Storage.clearDataForOrigin", { origin, storageTypes: "cookies,local_storage" })),
    ]);
    idle.push(this);
  }
}
