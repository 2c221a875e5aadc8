import { useRef, useState } from "preact/hooks";
import { type Answer, ask } from "../../api/flags";
import { isJson, visible } from "../../lib/values";
import { useLoad } from "../../state/load";
import { Card, ErrorNotice, Field, TextField } from "../../ui";
import { linesOf, Warnings } from "./fields";

const REASONS: Record<string, string> = {
  STATIC: "Everybody gets this.",
  TARGETING_MATCH: "The flag's rules decide this.",
  DEFAULT: "No rule applies to this user.",
  DISABLED: "The flag is turned off.",
  ERROR: "The flag cannot be evaluated.",
};
const OUTCOMES: Record<string, string> = { true: "On for this user", false: "Off for this user" };

/** The leaves are JSON text, so that numbers keep their digits. */
type Tree = string | Map<string, Tree>;

const jsonOf = (tree: Tree): string =>
  typeof tree === "string" ? tree : `{${[...tree].map(([name, part]) => `${JSON.stringify(name)}:${jsonOf(part)}`)}}`;

function withValue(tree: Tree | undefined, [name, ...rest]: string[], json: string): Tree {
  if (name !== undefined && typeof tree === "string") return tree;
  const members = tree instanceof Map ? tree : new Map<string, Tree>();
  return name === undefined ? json : members.set(name, withValue(members.get(name), rest, json));
}

/** Reads attributes as `cfgctl flag eval` does. */
function contextOf(id: string, attributes: string): string {
  const tree = new Map<string, Tree>();
  for (const line of linesOf(attributes)) {
    const [, path, value = ""] = /^([^=]+?)\s*=\s*(.*)/.exec(line) ?? [];
    if (!path) throw new Error(`"${line}" is not NAME=VALUE, such as country=DE.`);
    // As a number, the version 2.10 would be 2.1.
    const json = isJson(value) && !/^-?\d+\.\d+0$/.test(value) ? value : JSON.stringify(value);
    withValue(tree.set(path, json), path.split("."), json);
  }
  return jsonOf(id ? tree.set("targetingKey", JSON.stringify(id)) : tree);
}

export function Trial({ name, definition }: { name: string; definition: string }) {
  const [id, setId] = useState("");
  const [attributes, setAttributes] = useState("");
  const run = async (signal: AbortSignal) =>
    ask({ name, definition, context: contextOf(id.trim(), attributes) }, signal);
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
        {reason && <span>{visible([REASONS[reason], message ?? []].flat().join("\n"))}</span>}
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
