// Uses an application's table and the bar of its draft.
import type { Locator, Page } from "playwright-core";
import { answer, button, field, fill } from "./controls";

export const cell = (page: Page, name: string, environment: string) => page.getByRole("button", { name: `${name} in ${environment}:` });
export const cellEditor = (page: Page) => page.locator(".cell-editor");
export const dialog = (page: Page) => page.getByRole("dialog");
export const reviewed = (page: Page, key: string) => dialog(page).locator("section", { has: page.getByRole("heading", { name: key }) });
export const receipt = (page: Page) => page.getByRole("region", { name: "Last change" });
export const heading = (page: Page, hasText: string) => page.locator(".matrix thead th", { has: page.locator(".matrix-environment", { hasText }) });
export const columns = (page: Page) => page.locator(".matrix-environment").allInnerTexts();

export async function tick(area: Locator, ...environments: string[]): Promise<void> {
  for (const each of environments) await field(area, each).check();
}

/** Opens a cell, and presses buttons there. */
export async function choose(page: Page, name: string, environment: string, ...buttons: string[]): Promise<void> {
  await cell(page, name, environment).click();
  for (const each of buttons) await button(cellEditor(page), each).first().click();
}

export async function edit(page: Page, name: string, environment: string, value: string): Promise<void> {
  await choose(page, name, environment);
  await page.keyboard.insertText(value);
  await page.keyboard.press("Enter");
}

export async function paste(page: Page, lines: string, ...environments: string[]): Promise<void> {
  await button(page, "Paste variables").click();
  await fill(page, { Lines: lines });
  await tick(dialog(page), ...environments);
  await answer(page);
}

/** Pastes into the focused element from the real clipboard. */
export async function pasteHere(page: Page, text: string): Promise<void> {
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.evaluate((copied) => navigator.clipboard.writeText(copied), text);
  await page.keyboard.press("Control+v");
}
