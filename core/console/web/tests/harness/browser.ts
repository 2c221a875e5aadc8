import { type Browser, type BrowserContextOptions, chromium, type Page } from "playwright-core";
import { installed } from "./processes";
import { TIMEOUT_MS } from "./wait";
import { passwordOf } from "./world";

const DISABLED_FEATURES = [
  // Each window would start further renderers, which cost as much as the page under test.
  "InitialWebUI,WebUIReloadButton,WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIOmniboxFullPopup,PreloadTopChromeWebUI",
  "SpareRendererForSitePerProcess",
  // Our list replaces that of Playwright, which needs these.
  "AcceptCHFrame,AvoidUnnecessaryBeforeUnloadCheckSync,DestroyProfileOnBrowserClose,DialMediaRouteProvider",
  "GlobalMediaControls,HttpsUpgrades,LensOverlay,MediaRouter,PaintHolding,RenderDocument,Translate",
];

/** These save processor time, but a benchmark would not measure what users get. */
const THRIFTY_FLAGS = [
  // The tabs of a context share one renderer, which keeps the code that it has compiled.
  "--renderer-process-limit=1",
  "--disable-site-isolation-trials",
  "--js-flags=--no-flush-bytecode --min-semi-space-size=32 --single-threaded",
];

export function launch({ thrifty = false } = {}): Promise<Browser> {
  const setting = process.env.CFGSTORE_CHROMIUM;
  // The headless shell has the same engine, without the browser's windows and services.
  const programs = [...(thrifty ? ["chromium-headless-shell"] : []), "chromium", "chromium-browser", "google-chrome"];
  // A streamed script is parsed again even if the renderer has its code.
  const disabled = [...DISABLED_FEATURES, ...(thrifty ? ["ScriptStreaming"] : [])];
  return chromium.launch({
    executablePath: setting ? installed(setting) : installed(...programs),
    args: [
      "--disable-gpu",
      "--disable-software-rasterizer",
      `--disable-features=${disabled.join()}`,
      "--disable-quic",
      "--no-first-run",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
      // With only the option of the context, each connection fails once and is retried.
      "--ignore-certificate-errors",
      "--no-proxy-server",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
      ...(thrifty ? THRIFTY_FLAGS : []),
    ],
  });
}

/** Opens a tab that shares nothing with others. */
export async function newPage(browser: Browser, options: BrowserContextOptions = {}): Promise<Page> {
  const context = await browser.newContext({
    viewport: { width: 1280, height: 800 },
    locale: "en-GB",
    timezoneId: "UTC",
    reducedMotion: "reduce",
    // The browser does not know the cluster's authority.
    ignoreHTTPSErrors: true,
    ...options,
  });
  context.setDefaultTimeout(TIMEOUT_MS);
  return context.newPage();
}

/** Makes a tab show documents as JSON, as after a click on "JSON", also after a new login. */
export async function preferJson(page: Page): Promise<void> {
  await page.addInitScript(() => {
    if (location.protocol.startsWith("http")) sessionStorage.setItem("view", '"json"');
  });
}

/** Fills in the login form and sends it. */
export async function logIn(page: Page, user: string, password = passwordOf(user)): Promise<void> {
  await page.getByLabel("User", { exact: true }).fill(user);
  await page.getByLabel("Password", { exact: true }).fill(password);
  await page.keyboard.press("Enter");
}

/** Goes to a route such as `/keys`. Unlike `page.goto`, it returns only when the previous view has left the screen. */
export function go(page: Page, route: string): Promise<void> {
  return page.evaluate(async (route) => {
    const before = location.hash;
    location.hash = route;
    // The page's own listener comes first, and renders in a microtask.
    if (location.hash !== before) await new Promise((done) => addEventListener("hashchange", done, { once: true }));
  }, route);
}

/** Opens the console at `address`, logs in, and shows `route`. */
export async function enter(page: Page, address: string, route: string, user = "root"): Promise<void> {
  const hasCode = address.includes("#code=");
  await page.goto(hasCode ? address : `${address}#${route}`);
  // The page has taken the code from its address while it loaded.
  await (hasCode ? go(page, route) : logIn(page, user));
  await page.locator("nav").first().waitFor({ state: "attached" });
}
