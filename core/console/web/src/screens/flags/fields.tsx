import type { Condition, FlagForm } from "../../api/flags";
import { visible } from "../../lib/values";
import { Button, Field, Notice, Select, TextField } from "../../ui";
import { withDecimalPoint } from "../key/form/numbers";

const COMPARISONS = Object.entries({
  "=": "is",
  "!=": "is not",
  "<": "is less than",
  "<=": "is at most",
  ">": "is more than",
  ">=": "is at least",
});
const LIST_OPERATORS = { in: "is one of", "not in": "is none of", contains: "contains", "not contains": "does not contain" };
const OPERATORS: [string, string][] = [
  ...COMPARISONS,
  ...Object.entries({ ...LIST_OPERATORS, starts_with: "starts with", ends_with: "ends with" }),
  ...COMPARISONS.map(([sign, words]): [string, string] => [`version${sign}`, `${words} version`]),
  ["version^", "has the major version of"],
  ["version~", "has the minor version of"],
];

export type Fields = { users: string; share: string; conditions: Condition[] };

export const linesOf = (text: string): string[] => text.split(/[\r\n]/).flatMap((line) => line.trim() || []);
const idsOf = (text: string): string[] => linesOf(text.replaceAll(",", "\n"));

/** Returns undefined also if an id would not survive the field. */
export function fieldsOf(form: FlagForm | null | undefined): Fields | undefined {
  if (!form?.users.every((user) => idsOf(user)[0] === user)) return undefined;
  return { users: form.users.join("\n"), share: String(form.share ?? ""), conditions: form.conditions };
}

export function formOf({ users, share, conditions }: Fields): FlagForm {
  // NaN would be sent as null, which means everybody. The server refuses -1, and says what a share is.
  const number = Number(/^\s*(\d{1,3}\.?\d*|\.\d+)\s*%?\s*$/.exec(share.replace(",", "."))?.[1] ?? -1);
  // Only these operators always take one number. With the others, a comma may separate items.
  const read = (it: Condition) => (/^[<>]/.test(it.operator) ? { ...it, value: withDecimalPoint(it.value) } : it);
  return { users: idsOf(users), conditions: conditions.map(read), share: share.trim() ? number : null };
}

export function Warnings({ warnings = [] }: { warnings?: string[] }) {
  return (
    <>
      {warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          Warning: {visible(warning)}
        </Notice>
      ))}
    </>
  );
}

export function Audience({ fields, onChange }: { fields: Fields; onChange: (fields: Fields) => void }) {
  const { users, share, conditions } = fields;
  const replace = (at: number, ...others: Condition[]) =>
    onChange({ ...fields, conditions: [...conditions.slice(0, at), ...others, ...conditions.slice(at + 1)] });
  return (
    <>
      <Field label="Users" hint="These users always get the flag. Separate their IDs with commas or line breaks.">
        <textarea
          class="mono"
          rows={2}
          spellcheck={false}
          value={users}
          onInput={(event) => onChange({ ...fields, users: event.currentTarget.value })}
        />
      </Field>
      {conditions.map((condition, at) => {
        const field = (part: keyof Condition) => ({
          value: condition[part],
          onChange: (text: string) => replace(at, { ...condition, [part]: text }),
        });
        return (
          <fieldset key={at} class="toolbar" aria-label={`Condition ${at + 1}`}>
            <TextField mono label="Attribute" placeholder="country" {...field("attribute")} />
            <Select label="Operator" options={OPERATORS} {...field("operator")} />
            <TextField
              mono
              label="Value"
              placeholder={condition.operator in LIST_OPERATORS ? "DE,AT" : "DE"}
              {...field("value")}
            />
            <Button kind="quiet" onClick={() => replace(at)}>
              Remove
            </Button>
          </fieldset>
        );
      })}
      <div>
        <Button
          small
          icon="plus"
          onClick={() => replace(conditions.length, { attribute: "", operator: "=", value: "" })}
        >
          Add a condition
        </Button>
      </div>
      <TextField
        label="Percentage"
        hint="How many of the users who meet all conditions get the flag, from 0 to 100. They keep it when you raise this."
        value={share}
        onChange={(share) => onChange({ ...fields, share })}
      />
    </>
  );
}
