// The open editor of the table, and the way of the keyboard through its cells.
import { signal } from "@preact/signals";
import type { Bytes } from "../../lib/bytes";
import { isForField } from "../../lib/keyboard";

/** The key that is being edited in place. */
export const opened = signal<Bytes | undefined>(undefined);

/** The application whose table is on the screen. */
export const shownApplication = signal<Bytes | undefined>(undefined);

export function openEditor(key?: Bytes): void {
  opened.value = key;
}

const controlOf = (cell?: Element | null) => cell?.querySelector<HTMLElement>("textarea, button:enabled, a");

export const focusCell = (cell?: Element | null): void => controlOf(cell)?.focus();

/** Runs once the changes of the present event are rendered. */
export const afterRendering = (action: () => void): void => void Promise.resolve().then().then(action);

export function moveOnArrow(event: KeyboardEvent): void {
  const target = event.target as Element;
  const cell = target.closest<HTMLTableCellElement>("td, [scope=row]");
  if (!cell || event.altKey || event.metaKey || isForField(event) || target.closest(".cell-editor, .row-editor, dialog")) return;
  const isVertical = event.key === "ArrowUp" || event.key === "ArrowDown";
  if (!isVertical && event.key !== "ArrowLeft" && event.key !== "ArrowRight") return;
  const row = cell.parentElement as HTMLTableRowElement;
  const rows = [...(row.closest("table")?.querySelectorAll<HTMLTableRowElement>("tr[data-row]") ?? [])];
  // A key outside the environments has one cell for all columns.
  const line = isVertical ? rows.map(({ cells }) => cells[Math.min(cell.cellIndex, cells.length - 1)]) : [...row.cells];
  if (event.key === "ArrowUp" || event.key === "ArrowLeft") line.reverse();
  event.preventDefault();
  focusCell(line.slice(line.indexOf(cell) + 1).find(controlOf));
}
