import { type ComponentChildren, cloneElement, type VNode } from "preact";
import { useId } from "preact/hooks";
import { Icon, type IconName } from "./icon";

interface ButtonProps {
  kind?: "primary" | "danger" | "quiet";
  icon?: IconName;
  small?: boolean;
  submit?: boolean;
  disabled?: boolean;
  /** A click takes effect only once a running check has ended. */
  waiting?: boolean;
  /** The accessible name, if the content does not say enough. */
  label?: string;
  onClick?: () => void;
  children?: ComponentChildren;
}

export function Button({ kind, icon, small, submit, disabled, waiting, label, onClick, children }: ButtonProps) {
  return (
    <button
      type={submit ? "submit" : "button"}
      class={`button ${kind ?? ""} ${small ? "small" : ""}`}
      disabled={disabled}
      aria-disabled={waiting || undefined}
      aria-label={label}
      title={label}
      onClick={() => onClick?.()}
    >
      {icon && <Icon name={icon} />}
      {children}
    </button>
  );
}

/** The policy forbids the browser's own submission, so every form is this one. */
export function Form(props: { class?: string; onSubmit: () => void; onEscape?: () => void; children: ComponentChildren }) {
  function submit(event: Event) {
    event.preventDefault();
    props.onSubmit();
  }
  return (
    <form class={props.class ?? "stack"} onSubmit={submit} onKeyDown={({ key }) => key === "Escape" && props.onEscape?.()}>
      {props.children}
    </form>
  );
}

/** Labels one input, select or textarea. */
export function Field({ label, hint, children }: { label: string; hint?: ComponentChildren; children: VNode }) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {cloneElement(children, { id, "aria-describedby": hint ? `${id}-hint` : undefined })}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

interface TextFieldProps {
  label: string;
  hint?: ComponentChildren;
  value: string;
  onChange: (value: string) => void;
  type?: "text" | "password" | "search" | "url" | "number" | "datetime-local";
  placeholder?: string;
  autocomplete?: string;
  pattern?: string;
  required?: boolean;
  disabled?: boolean;
  mono?: boolean;
}

export function TextField({ label, hint, onChange, mono, type, ...input }: TextFieldProps) {
  return (
    <Field label={label} hint={hint}>
      <input
        type={type as "text"}
        class={mono ? "mono" : undefined}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        onInput={(event) => onChange(event.currentTarget.value)}
        {...input}
      />
    </Field>
  );
}

interface SelectProps<T> {
  label: string;
  hint?: ComponentChildren;
  value: T;
  options: [value: T, label: string][];
  onChange: (value: T) => void;
}

export function Select<T extends string>({ label, hint, value, options, onChange }: SelectProps<T>) {
  return (
    <Field label={label} hint={hint}>
      <select value={value} onChange={(event) => onChange(event.currentTarget.value as T)}>
        {options.map(([option, text]) => (
          <option key={option} value={option}>
            {text}
          </option>
        ))}
      </select>
    </Field>
  );
}

interface CheckboxProps {
  label: string;
  checked: boolean;
  onChange: (checked: boolean) => void;
}

export function Checkbox({ label, checked, onChange }: CheckboxProps) {
  return (
    <label class="checkbox">
      <input type="checkbox" checked={checked} onChange={(event) => onChange(event.currentTarget.checked)} />
      {label}
    </label>
  );
}

/** Keeps its form from being sent until the user ticks it. Other `reasons` need a new tick. */
export function Insist({ reasons }: { reasons: string[] }) {
  if (!reasons.length) return null;
  return (
    <label key={reasons.join("\n")} class="checkbox">
      <input type="checkbox" required />I have read the warnings, and want this anyway
    </label>
  );
}
