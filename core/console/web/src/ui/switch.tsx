import type { ButtonHTMLAttributes } from "preact";

interface SwitchProps extends Omit<ButtonHTMLAttributes<HTMLButtonElement>, "onChange"> {
  checked: boolean;
  onChange: (checked: boolean) => void;
}

/** Name it with `aria-label` or a label for its `id`. Its content replaces the words "On" and "Off". */
export function Switch({ checked, onChange, children, ...button }: SwitchProps) {
  return (
    <button type="button" role="switch" class="switch" aria-checked={checked} onClick={() => onChange(!checked)} {...button}>
      <span aria-hidden="true">{children ?? (checked ? "On" : "Off")}</span>
    </button>
  );
}
