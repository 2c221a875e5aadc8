// The controls of the Keys and Key screens, as a user finds them.
import type { Locator, Page } from "playwright-core";

export const HTML = "<img src=x onerror=alert(1)><script>alert(2)";

export const editor = (page: Page) => page.getByRole("textbox", { name: "Value", exact: true });
export const button = (within: Page | Locator, name: string) => within.getByRole("button", { name, exact: true });
export const link = (page: Page, name: string | RegExp) => page.getByRole("main").getByRole("link", { name });
export const shows = (within: Page | Locator, text: string | RegExp) => within.getByText(text).first().waitFor();
export const storage = (page: Page) => page.evaluate(() => JSON.stringify([sessionStorage, localStorage]));

/** Opens a key, and waits until the previous one has left the screen. */
export async function openKey(page: Page, key: string): Promise<void> {
  await page.goto(new URL(`#/key?key=${encodeURIComponent(key)}`, page.url()).href);
  await page.getByRole("heading", { name: key, exact: true, level: 1 }).waitFor();
}

/** Presses keys in the editor, by default to select everything, and then enters the text. */
export async function write(page: Page, text: string, keys = ["Control+a"]): Promise<void> {
  await editor(page).and(page.locator(":not([aria-readonly])")).focus();
  for (const key of keys) await page.keyboard.press(key);
  await page.keyboard.insertText(text);
  await page.getByText("Unsaved", { exact: true }).waitFor();
}

export async function save(page: Page, action = "Save"): Promise<void> {
  await button(page, action).click();
  await page.getByText("Unsaved", { exact: true }).waitFor({ state: "detached" });
}

export async function confirm(page: Page, action: string): Promise<void> {
  await button(page.getByRole("dialog"), action).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
}
