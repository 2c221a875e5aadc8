import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Code, hasCode } from "../../api";
import type { Bytes } from "../../lib/bytes";
import { useAction } from "../../state/load";
import { Button, Card, Checkbox, ErrorNotice, Field, Form, Icon, Select, TextField } from "../../ui";
import type { ImportForm } from "./import";

/** A file that is dropped by mistake must not freeze the tab. */
const MAX_FILE_BYTES = 4 << 20;

const READERS: [string, string][] = [
  ["", "Other or unknown"],
  ["phpdotenv", "Laravel or phpdotenv"],
  ["symfony", "Symfony"],
  ["symfony-legacy", "Older Symfony, or Docker Compose"],
];

interface SourceProps {
  form: ImportForm;
  onChange: (part: Partial<ImportForm>) => void;
}

export function SourceStep({ form, onChange, onContinue }: SourceProps & { onContinue: () => Promise<void> }) {
  const { run, busy, error } = useAction(onContinue);
  const field = (name: "application" | "environment" | "reader" | "appEnv") => ({
    value: form[name],
    onChange: (value: string) => onChange({ [name]: value }),
  });
  return (
    <Card>
      <Form onSubmit={run}>
        <div class="columns">
          <TextField label="Application" hint="Such as shop or blog" required pattern=".*\S.*" {...field("application")} />
          <TextField label="Environment" hint="Such as prod, staging or dev" required pattern=".*\S.*" {...field("environment")} />
        </div>
        <FileField form={form} onChange={onChange} />
        <div class="columns">
          <Select label="Framework" hint="Frameworks read quotes and $ differently." options={READERS} {...field("reader")} />
          <TextField label="APP_ENV" hint="Only if the application runs with another one." placeholder="As in the file" {...field("appEnv")} />
        </div>
        <Checkbox label="Use the comment above each variable as its description" checked={form.descriptions} onChange={(descriptions) => onChange({ descriptions })} />
        {(form.overwrite || hasCode(error, Code.Aborted)) && (
          <Checkbox label="Let the file replace values that have also changed here" checked={form.overwrite} onChange={(overwrite) => onChange({ overwrite })} />
        )}
        <ErrorNotice error={error} />
        <div class="row end">
          <Button submit kind="primary" waiting={busy}>
            Continue
          </Button>
        </div>
      </Form>
    </Card>
  );
}

function FileField({ form: { file, pasted }, onChange }: SourceProps) {
  const picker = useRef<HTMLInputElement>(null);
  const [isDragging, setDragging] = useState(false);
  const { run, error } = useAction(async ([chosen, ...others]: File[]) => {
    if (!chosen) return;
    if (others.length) throw new Error("Import one file at a time, beginning with .env.");
    if (chosen.size > MAX_FILE_BYTES) throw new Error("This file is too large for a .env file. Choose another one.");
    const content = await chosen.arrayBuffer().catch(() => undefined);
    if (!content) throw new Error("This cannot be read. Choose a file, not a folder.");
    const bytes = Array.from(new Uint8Array(content), (byte) => String.fromCharCode(byte)).join("") as Bytes;
    onChange({ file: { name: chosen.name, bytes } });
  });
  // The whole window takes the file, because the browser would display one that misses its target.
  useLayoutEffect(() => {
    const stop = new AbortController();
    function drag(event: DragEvent) {
      if (!event.dataTransfer?.types.includes("Files")) return;
      event.preventDefault();
      setDragging(event.type === "dragover");
      if (event.type === "drop") void run([...event.dataTransfer.files]);
    }
    for (const type of ["dragover", "dragleave", "drop"] as const) addEventListener(type, drag, { signal: stop.signal });
    return () => stop.abort();
  }, [run]);
  function pick(input: HTMLInputElement) {
    void run([...(input.files ?? [])]);
    input.value = "";
  }
  return (
    <div class="start-file stack" data-dragging={isDragging}>
      {!file && (
        <Field label="Paste your .env file">
          <textarea
            class="mono"
            rows={9}
            placeholder={"APP_NAME=Shop\nDB_HOST=db.internal\nDB_PASSWORD=…"}
            autocomplete="off"
            autocapitalize="off"
            spellcheck={false}
            value={pasted}
            onInput={(event) => onChange({ pasted: event.currentTarget.value })}
          />
        </Field>
      )}
      <div class="row">
        {file && <Icon name="check" />}
        <span role="status">{file ? <strong class="mono">{file.name}</strong> : "Or drop the file here."}</span>
        <Button small onClick={() => (file ? onChange({ file: undefined }) : picker.current?.click())}>
          {file ? "Remove" : "Choose a file…"}
        </Button>
        <input ref={picker} type="file" hidden onChange={(event) => pick(event.currentTarget)} />
      </div>
      <ErrorNotice error={error} />
    </div>
  );
}
