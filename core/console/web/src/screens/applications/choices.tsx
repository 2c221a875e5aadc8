import { useState } from "preact/hooks";
import type { Bytes } from "../../lib/bytes";
import { Checkbox } from "../../ui";
import { lastName } from "./environments";

interface ChoicesProps {
  legend?: string;
  /** The prefixes of the environments. */
  all: Bytes[];
  chosen: Bytes[];
  onChange: (chosen: Bytes[]) => void;
}

/** Nothing is ticked where there is a choice, so that production's password never lands in staging by default. */
export function useChoices(all: Bytes[], first: Bytes[] = []): ChoicesProps {
  const [chosen, onChange] = useState(all.length === 1 ? all : first);
  return { all, chosen, onChange };
}

export function requireChoice({ chosen }: ChoicesProps): [Bytes, ...Bytes[]] {
  const [first, ...others] = chosen;
  if (first === undefined) throw new Error("Tick at least one environment.");
  return [first, ...others];
}

export function EnvironmentChoices({ legend = "Environments", all, chosen, onChange }: ChoicesProps) {
  return (
    <fieldset class="choices">
      <legend>{legend}</legend>
      {all.map((prefix) => (
        <Checkbox
          key={prefix}
          label={lastName(prefix) || "Top level"}
          checked={chosen.includes(prefix)}
          onChange={(isOn) => onChange(all.filter((each) => (each === prefix ? isOn : chosen.includes(each))))}
        />
      ))}
    </fieldset>
  );
}
