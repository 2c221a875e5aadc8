/** Whether an event belongs to a field or a dialog, so that the page's shortcuts must leave it alone. */
export function isForField(event: Event): boolean {
  // The JSON editor lies in a shadow root, which hides it from `event.target`.
  const [target] = event.composedPath();
  return target instanceof Element && !!target.closest("input:not([type=checkbox]), textarea, select, [contenteditable], dialog");
}

export function searchOnSlash(event: KeyboardEvent): void {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || isForField(event)) return;
  const field = document.querySelector<HTMLElement>("main input[type=search]");
  if (!field) return;
  event.preventDefault();
  field.focus();
}
