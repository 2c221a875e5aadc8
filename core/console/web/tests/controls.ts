// Finds and uses controls as a user does: by their role and their name.
import assert from "node:assert/strict";
import type { Locator, Page } from "playwright-core";
import { go, until } from "./harness";

type Area = Page | Locator;

/** A test that finds this as text has shown that it did not become elements. */
export const MARKUP = "<img src=x onerror=alert(1)><script>&amp;";

export const button = (area: Area, name: string) => area.getByRole("button", { name, exact: true });
export const link = (area: Area, name: string) => area.getByRole("link", { name, exact: true });
/** A link in a list of keys or revisions. Its name also has a size or a time, so a part of that suffices. */
export const entry = (page: Page, part: string) => page.getByRole("main").getByRole("link", { name: part });
export const field = (area: Area, label: string) => area.getByLabel(label, { exact: true });
export const editor = (page: Page) => page.getByRole("textbox", { name: "Value", exact: true });
export const card = (page: Page, name: string) => page.locator("section", { has: page.getByRole("heading", { name }) });
export const table = (page: Page, name: string) => page.getByRole("table", { name });
export const row = (area: Area, hasText: string) => area.locator("tbody tr").filter({ hasText });
export const actions = (page: Page) => page.locator(".page-header, .decisions").getByRole("button").allInnerTexts();
export const storage = (page: Page) => page.evaluate(() => JSON.stringify([sessionStorage, localStorage]));

export const sees = (area: Area, text: string | RegExp) =>
  area.getByText(text).filter({ visible: true }).first().waitFor();
export const gone = (locator: Locator) => locator.waitFor({ state: "detached" });
export const connected = (page: Page) => sees(field(page, "Connection"), "Online");

/** Chromium may let a request pass just after the switch, so this waits until the page has noticed it. */
export async function setOffline(page: Page, offline: boolean): Promise<void> {
  await page.context().setOffline(offline);
  await (offline ? sees(field(page, "Connection"), "Offline") : connected(page));
}

export async function fill(area: Area, values: Record<string, string>): Promise<void> {
  for (const [label, value] of Object.entries(values)) await field(area, label).fill(value);
}

/** Ends the open dialog with the named button or by submitting it, and waits until that has succeeded. */
export async function answer(page: Page, name?: string): Promise<void> {
  const dialog = page.locator("dialog");
  await (name ? button(dialog, name) : dialog.locator("[type=submit]")).click();
  await gone(dialog);
}

/** Chooses an action from the menu. */
export async function more(page: Page, name: string): Promise<void> {
  await button(page, "More").press("Enter");
  await button(page, name).press("Enter");
}

/** Opens a dialog with a button, fills it in and submits it. */
export async function perform(page: Page, name: string, values: Record<string, string> = {}): Promise<void> {
  await button(page, name).click();
  await fill(page.getByRole("dialog"), values);
  await answer(page);
}

export const openKey = (page: Page, key: string) => go(page, `/key?key=${encodeURIComponent(key)}`);

export const unsaved = (page: Page) => page.getByText("Not saved yet", { exact: true });
export const bar = (page: Page) => page.getByRole("region", { name: "Draft" });

/** Presses keys in the editor, by default to select everything, and then enters the text. */
export async function write(page: Page, text: string, keys = ["Control+a"]): Promise<void> {
  await editor(page).and(page.locator(":not([aria-readonly])")).focus();
  for (const key of keys) await page.keyboard.press(key);
  await page.keyboard.insertText(text);
  await unsaved(page).waitFor();
}

/** Saves a draft that needs no review. */
export async function save(page: Page): Promise<void> {
  await button(bar(page), "Save").click();
  await gone(bar(page));
}

/** Saves a draft that has a warning, which "Save" must show first. */
export async function saveDespite(page: Page, warning: string): Promise<void> {
  await button(bar(page), "Save").click();
  await sees(page.getByRole("dialog"), warning);
  await answer(page);
}

/** Confirms the warnings that predict harm. */
export const insist = (page: Page) => field(page, "I have read the warnings, and want this anyway").check();

export const discard = (page: Page) => perform(page, "Discard the draft");

/** Opens the review of the draft, and returns its dialog. */
export async function review(page: Page): Promise<Locator> {
  await bar(page).getByRole("button", { name: /^Review/ }).click();
  await page.getByRole("dialog").waitFor();
  return page.getByRole("dialog");
}

/** Tries to save, and checks that the review stands in the way. */
export async function cannotSave(page: Page, cause: string | RegExp): Promise<void> {
  await button(bar(page), "Save").click();
  await sees(page.getByRole("dialog"), cause);
  assert.ok(await page.locator("dialog [type=submit]").isDisabled());
  await answer(page, "Cancel");
}

/** Follows an editor's notice of somebody else's change, decides with the named button, and saves. */
export async function resolve(page: Page, name: string): Promise<void> {
  await button(page, "Review both changes").click();
  await button(page, name).click();
  await answer(page);
}

/** The browser stores the draft only once the server has found no secret in it. */
export const draftIsStored = (page: Page) => until(() => page.evaluate(() => "draft" in sessionStorage));

/** Returns whether a chart has a pixel in a colour of the theme. */
export function isDrawn(page: Page, name: string, colour: string): Promise<boolean> {
  return page
    .getByRole("img", { name })
    .locator("canvas")
    .evaluate((canvas: HTMLCanvasElement, colour) => {
      const wanted = Number.parseInt(`${getComputedStyle(canvas).getPropertyValue(colour).trim().slice(1)}ff`, 16);
      const pixels = canvas.getContext("2d")?.getImageData(0, 0, canvas.width, canvas.height).data ?? [];
      const view = new DataView(Uint8Array.from(pixels).buffer);
      for (let at = 0; at < view.byteLength; at += 4) if (view.getUint32(at) === wanted) return true;
      return false;
    }, colour);
}
