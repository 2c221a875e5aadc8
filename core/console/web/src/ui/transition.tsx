import type { ComponentChildren } from "preact";

interface TransitionProps {
  before?: ComponentChildren;
  after?: ComponentChildren;
  /** Stands for a missing old value. */
  absent?: string;
}

/** Shows an old and a new value on one line. */
export function Transition({ before, after, absent = "Not set" }: TransitionProps) {
  return (
    <div class="transition">
      {before ? <del>{before}</del> : <span class="muted">{absent}</span>}
      <span aria-hidden="true">→</span>
      <span class="sr-only">becomes</span>
      {after ? <ins>{after}</ins> : <span class="muted">Removed</span>}
    </div>
  );
}
