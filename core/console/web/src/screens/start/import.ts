// The console's server runs the import of cfgctl. A form holds secrets, so it exists only in memory.
import type { VariableResult } from "../../api";
import { postJson } from "../../api/http";
import { examineAdded } from "../../api/variables";
import { type Bytes, toBytes } from "../../lib/bytes";

export interface ImportForm {
  application: string;
  environment: string;
  pasted: string;
  /** It takes the place of the pasted text. The server detects its encoding. */
  file?: { name: string; bytes: Bytes };
  reader: string;
  appEnv: string;
  overwrite: boolean;
  descriptions: boolean;
}

/** Whether to encrypt each variable about which the user has decided. */
export type Encryption = Map<string, boolean>;

export interface Imported extends Omit<VariableResult, "stored"> {
  /** Only an added or changed variable has one, and a secret has no text. */
  value: { empty: boolean; literal: string | null; template: string | null } | null;
  /** The comment above it, if the form asks for that. */
  description: string | null;
}

export interface Outcome {
  environment: string;
  is_new: boolean;
  revisions: Record<string, number>;
  variables: Imported[];
  warnings: string[];
  /** Whether one of the warnings predicts harm. */
  needs_confirmation: boolean;
  change_set: number;
}

/** It fails if a variable no longer has the revision of the dry run. */
interface Write extends Pick<Outcome, "revisions"> {
  comment: string;
  proposes: boolean;
}

/** Without `write`, this is a dry run. */
export async function runImport(form: ImportForm, encryption: Encryption, write?: Write): Promise<Outcome> {
  const chosen = (secret: boolean) => [...encryption.keys()].filter((name) => encryption.get(name) === secret);
  const question = {
    environment: `${form.application.trim()}/${form.environment.trim()}`.replace(/\s+/g, "-"),
    file_name: form.file?.name ?? ".env",
    content: btoa(form.file?.bytes ?? toBytes(form.pasted)),
    is_pasted: !form.file,
    choices: {
      reader: form.reader || undefined,
      app_env: form.appEnv.trim() || undefined,
      overwrite: form.overwrite,
      descriptions: form.descriptions,
      secret: chosen(true),
      plain: chosen(false),
    },
    dry_run: !write,
    revisions: write?.revisions,
    proposal: write?.proposes ? write.comment : "",
  };
  const outcome = await postJson<Outcome>("/console/import", question, { comment: write?.proposes ? undefined : write?.comment });
  // Pasted lines are edits, which also add what an import has left out.
  if (question.is_pasted && !write && !outcome.is_new) {
    const added = outcome.variables.filter(({ kind }) => kind === "ADDED").map(({ name, value }) => ({ name, template: value?.template ?? "" }));
    outcome.warnings.push(...(await examineAdded(outcome.environment, added)).values());
  }
  return outcome;
}
