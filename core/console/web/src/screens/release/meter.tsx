import { useId } from "preact/hooks";

interface MeterProps {
  label: string;
  /** From 0 to 1. More shows as a full bar. */
  part: number;
  /** A full bar is bad news. */
  danger?: boolean;
  /** The value in words. */
  children: string;
}

export function Meter({ label, part, danger, children }: MeterProps) {
  const id = useId();
  return (
    <div class={danger ? "release-meter danger" : "release-meter"}>
      <span id={id} class="muted">
        {label}
      </span>
      <span>{children}</span>
      <progress aria-labelledby={id} value={Math.max(0, Math.min(1, part || 0))} aria-valuetext={children} />
    </div>
  );
}
