import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { href, route } from "../../state/router";
import { identity } from "../../state/session";
import { Card, Empty, PageHeader } from "../../ui";
import { type Encryption, type ImportForm, type Outcome, runImport } from "./import";
import { LinkStep } from "./link";
import { ReviewStep } from "./review";
import { SourceStep } from "./source";
import "./start.css";

const STEPS = ["Add variables", "Check secrets", "Link"];

/** Leads from a .env file to a linked application. */
export default function Start() {
  const { application = "", environment = "", link } = route.value.query;
  const title = environment ? "Import variables" : application ? "New environment" : "New application";
  return (
    <div class="start stack">
      <PageHeader title={link ? "Link your application" : title} above={<a href={href("overview")}>Applications</a>}>
        {!link && "Import a .env file, and change its values here from then on, without a deployment."}
      </PageHeader>
      {link ? (
        <>
          <Steps current={2} />
          <LinkStep key={link} name={link} />
        </>
      ) : identity.value.root || environment ? (
        <Import key={`${application} ${environment}`} application={application} environment={environment} />
      ) : (
        <Card>
          <Empty icon="lock" title="Only administrators can add applications and environments">
            Ask one to create it, and to invite you.
          </Empty>
        </Card>
      )}
    </div>
  );
}

function Import({ application, environment }: { application: string; environment: string }) {
  const names = { application, environment: environment || (application ? "" : "prod") };
  const [form, setForm] = useState<ImportForm>({ ...names, pasted: "", reader: "", appEnv: "", overwrite: false, descriptions: false });
  const [review, setReview] = useState<{ form: ImportForm; first: Outcome }>();
  const [encryption, setEncryption] = useState<Encryption>(new Map());
  async function preview() {
    const first = await runImport(form, new Map());
    // Whoever goes back to correct the file keeps their choices.
    setEncryption(new Map([...encryption].filter(([name]) => first.variables.some((each) => each.name === name))));
    setReview({ form, first });
  }
  return (
    <>
      <Steps current={review ? 1 : 0} />
      {review ? (
        <ReviewStep {...review} encryption={encryption} onChoose={setEncryption} onBack={() => setReview(undefined)} />
      ) : (
        <SourceStep form={form} onChange={(part) => setForm((old) => ({ ...old, ...part }))} onContinue={preview} />
      )}
    </>
  );
}

function Steps({ current }: { current: number }) {
  const list = useRef<HTMLOListElement>(null);
  // The button that had the focus is gone with its step.
  useLayoutEffect(() => {
    list.current?.querySelectorAll("li")[current]?.focus();
    scrollTo(0, 0);
  }, [current]);
  return (
    <ol ref={list} class="start-steps" aria-label="Steps">
      {STEPS.map((name, at) => (
        <li key={name} tabIndex={-1} aria-current={at === current ? "step" : undefined}>
          {name}
        </li>
      ))}
    </ol>
  );
}
