// Finds controls as a user does: by their role and their whole name.
import type { Locator, Page } from "playwright-core";
import { button } from "./key-page";

type Area = Page | Locator;

/** A test that finds this as text has shown that it did not become elements. */
export const MARKUP = "<img src=x onerror=alert(1)><b>&amp;";

export { button };
export const link = (area: Area, name: string) => area.getByRole("link", { name, exact: true });
export const field = (area: Area, label: string) => area.getByLabel(label, { exact: true });
export const sees = (area: Area, text: string | RegExp) =>
  area.getByText(text).filter({ visible: true }).first().waitFor();
export const card = (page: Page, name: string) => page.locator("section", { has: page.getByRole("heading", { name }) });
export const row = (page: Page, hasText: string) => page.getByRole("row").filter({ hasText });
export const gone = (locator: Locator) => locator.waitFor({ state: "detached" });

export async function fill(area: Area, values: Record<string, string>): Promise<void> {
  for (const [label, value] of Object.entries(values)) await field(area, label).fill(value);
}

/** Submits the open dialog, and waits until that has succeeded. */
export async function submit(page: Page): Promise<void> {
  await page.locator("dialog [type=submit]").click();
  await gone(page.locator("dialog"));
}

/** Opens a dialog with a button, fills it in and submits it. */
export async function perform(page: Page, name: string, values: Record<string, string> = {}): Promise<void> {
  await button(page, name).click();
  await fill(page.getByRole("dialog"), values);
  await submit(page);
}
