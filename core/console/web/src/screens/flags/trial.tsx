import { useRef, useState } from "preact/hooks";
import { type Answer, ask } from "../../api/flags";
import { visible } from "../../lib/values";
import { useLoad } from "../../state/load";
import { Card, ErrorNotice, Field, TextField } from "../../ui";
import { linesOf, Warnings } from "./fields";

const REASONS: Record<string, string> = {
  STATIC: "Everybody gets this.",
  TARGETING_MATCH: "The flag's rules decide this.",
  DEFAULT: "No rule applies to this user.",
  DISABLED: "The flag is turned off, so callers get their default.",
  ERROR: "The flag cannot be evaluated.",
};
/** A boolean flag that is off has this variant. See core/flags/src/switch.rs. */
const OFF_VARIANT = "cfgstore-off";
const OUTCOMES: Record<string, string> = { true: "On for this user", false: "Off for this user" };

function attributesOf(id: string, text: string): string[][] {
  const pairs = linesOf(text).map((line) => {
    const [, path, value = ""] = /^([^=]+?)\s*=\s*(.*)/.exec(line) ?? [];
    if (!path) throw new Error(`"${line}" is not NAME=VALUE, such as country=DE.`);
    return [path, value];
  });
  return id ? [...pairs, ["targetingKey", JSON.stringify(id)]] : pairs;
}

export function Trial({ name, definition }: { name: string; definition: string }) {
  const [id, setId] = useState("");
  const [attributes, setAttributes] = useState("");
  const run = async (signal: AbortSignal) =>
    ask({ name, definition, context: "{}", attributes: attributesOf(id.trim(), attributes) }, signal);
  const { data, error } = useLoad(run, [definition, id, attributes], { live: false });
  const last = useRef<Answer | undefined>(undefined);
  last.current = error ? undefined : (data ?? last.current);
  const { value, variant, reason, message, steps } = last.current?.trial ?? {};
  const outcome = value ? (OUTCOMES[value] ?? `${value} (variant ${variant})`) : "The default in your code";
  return (
    <Card title="Try a user">
      <TextField mono label="User ID" hint="The result includes your unsaved edits." value={id} onChange={setId} />
      <Field label="Attributes" hint={'One on each line, such as country=DE, user.age=30 or roles=["staff"].'}>
        <textarea
          class="mono"
          rows={2}
          spellcheck={false}
          value={attributes}
          onInput={(event) => setAttributes(event.currentTarget.value)}
        />
      </Field>
      <output class="flag-result" aria-label="Result">
        {reason && <strong>{visible(outcome)}</strong>}
        {reason && <span>{visible([variant === OFF_VARIANT ? "The flag is turned off." : REASONS[reason], message ?? []].flat().join("\n"))}</span>}
        {!!steps?.length && (
          <details>
            <summary>Show the steps</summary>
            <code>{visible(steps.join("\n"))}</code>
          </details>
        )}
        <Warnings warnings={last.current?.warnings} />
        <ErrorNotice error={error} />
      </output>
    </Card>
  );
}
