import { readFileSync } from "node:fs";
import type axe from "axe-core";
import type { Page } from "playwright-core";

const AXE = readFileSync("node_modules/axe-core/axe.min.js", "utf8");

const LOOKS = [
  { look: "light", colorScheme: "light" },
  { look: "dark", colorScheme: "dark" },
  { look: "phone", colorScheme: "light", viewport: { width: 375, height: 740 } },
] as const;

export interface Depth {
  /** Whether to examine the dark theme and a phone's width too. */
  all?: boolean;
  /** The directory for screenshots. */
  screenshots?: string;
}

/** Returns what is wrong with the screen that the page shows. */
export async function inspect(page: Page, name: string, { all, screenshots }: Depth): Promise<string[]> {
  if (!(await page.evaluate(() => "axe" in window))) await loadAxe(page);
  if (!all && !screenshots) return (await findings(page)).map((finding) => `${name}: ${finding}`);
  const found: string[] = [];
  const viewport = page.viewportSize();
  for (const each of LOOKS) {
    await page.emulateMedia({ colorScheme: each.colorScheme });
    if ("viewport" in each) await page.setViewportSize(each.viewport);
    found.push(...(await findings(page)).map((finding) => `${name} (${each.look}): ${finding}`));
    const path = `${screenshots}/${name}-${each.look}.png`;
    if (screenshots) await page.screenshot({ path, fullPage: true, caret: "initial" });
  }
  if (viewport) await page.setViewportSize(viewport);
  return found;
}

/**
 * The policy does not apply to the debugging protocol, so it can stay in force. `page.evaluate` would use `eval`, whose
 * compiled code the renderer does not keep for the next tab.
 */
async function loadAxe(page: Page): Promise<void> {
  const session = await page.context().newCDPSession(page);
  await session.send("Runtime.evaluate", { expression: `${AXE};0` });
  await session.detach();
}

/** A live update between two rules of axe can cause a finding for a state that never existed. */
async function findings(page: Page): Promise<string[]> {
  return (await examine(page)).length > 0 ? examine(page) : [];
}

function examine(page: Page): Promise<string[]> {
  return page.evaluate(async () => {
    await new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)));
    // Colours have too little contrast while they fade.
    for (const animation of document.getAnimations()) {
      if (animation.effect?.getTiming().iterations !== Infinity) animation.finish();
    }
    const engine = (window as unknown as { axe: typeof axe }).axe;
    const { violations } = await engine.run({ resultTypes: ["violations"], preload: false, selectors: false });
    const found = violations.flatMap(({ id, nodes }) =>
      nodes.slice(0, 3).map((node) => `axe ${id}: ${node.html.slice(0, 200)}\n${node.failureSummary}`),
    );
    const excess = document.documentElement.scrollWidth - innerWidth;
    return excess > 0 ? [...found, `the page is ${excess} pixels wider than the window`] : found;
  });
}
