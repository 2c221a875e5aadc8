// One row of the table. A cell shows the value of the draft, if that has one.
import { computed } from "@preact/signals";
import { useMemo, useRef, useState } from "preact/hooks";
import type { ChangeSet, Environment, KeyValue, ProtectionRule } from "../../api";
import type { BoundSchema } from "../../api/schemas";
import { hasMasked } from "../../api/secrets";
import type { Bytes } from "../../lib/bytes";
import { isSealed, visible } from "../../lib/values";
import { type DraftEntry, draftByKey, isDeletion } from "../../state/draft";
import { href } from "../../state/router";
import { mayRead, mayWrite } from "../../state/session";
import { Badge, Button, Masked, showWithZone } from "../../ui";
import { StateBadge, titleOf } from "../changes/summary";
import { descriptionOf } from "../flags/description";
import { FlagSwitch } from "../flags/switch";
import { covering } from "../keys/protection";
import { About } from "./about";
import type { Contents, Entry } from "./contents";
import { type Descriptions, descriptionOfRow } from "./descriptions";
import { environmentOf, lastName } from "./environments";
import { afterRendering, focusCell, openEditor, opened } from "./focus";
import { RowEditor } from "./row-editor";
import { job, selected, tick } from "./row-jobs";
import { folderOf, type Row } from "./rows";
import { SettingValue, useSettings } from "./setting";
import { isHidden } from "./stage";
import { VariableEditor } from "./variable-editor";
import { Excerpt } from "./variable-value";

const PENDING_SHOWN = 3;

export interface View {
  contents: Contents;
  columns: Bytes[];
  /** The declared environments of the application. */
  declared: Environment[];
  rules: ProtectionRule[];
  schemas?: BoundSchema[];
  descriptions: Descriptions;
  pending: Map<Bytes, ChangeSet[]>;
}

/** Reads signals for each key of a row. A keystroke then renders that row again, and not the 500 others. */
function useForKeys<T>(keys: Bytes[], read: (key: Bytes) => T): T[] {
  return useMemo(() => {
    let last: T[] = [];
    return computed(() => {
      const next = keys.map(read);
      if (next.length !== last.length || next.some((each, at) => each !== last[at])) last = next;
      return last;
    });
  }, [keys]).value;
}

/** `hasSecret` says that the table masks one of the row's stored values. */
function DraftedValue({ entry, hasSecret }: { entry: DraftEntry; hasSecret: boolean }) {
  const { typed, value, secret, problem } = entry;
  if (typed) return <Excerpt variable={{ secret: typed.isHidden || hasSecret, empty: !typed.text, uses: [], text: typed.text }} />;
  if (problem) return <Badge tone="bad">Invalid</Badge>;
  if (secret || isSealed(value)) return <Masked />;
  return <em>{isDeletion(entry) ? "Deleted" : "Open to see"}</em>;
}

function StoredVariable({ entry: { variable } }: { entry: Entry }) {
  if (!variable?.isExposed) return <Excerpt variable={variable} />;
  return (
    <>
      <Masked /> <Badge tone="warn">Not encrypted</Badge>
    </>
  );
}

interface LineProps {
  row: Row;
  view: View;
  entries: (Entry | undefined)[];
}

/** Each poll, and each letter in the filter, makes a new view. Only the rows that it affects are rendered again. */
export function Line(props: LineProps) {
  const { row, view, entries } = props;
  const layout = JSON.stringify([view.columns, view.rules.map(({ prefix }) => prefix)]);
  const schemas = row.kind !== "variables" && view.schemas;
  const pending = row.keys.some((key) => view.pending.has(key)) && view.pending;
  const note = descriptionOfRow(view.descriptions, row.keys);
  return useMemo(() => <Cells {...props} note={note} />, [view.contents, layout, note, schemas, pending, ...entries]);
}

function Cells({ row, view, entries, note }: LineProps & { note?: string }) {
  const { contents, columns, declared, rules, pending } = view;
  const { name, kind, keys, isShared } = row;
  const element = useRef<HTMLTableRowElement>(null);
  const [showsAbout, setShowsAbout] = useState(false);
  const drafted = useForKeys(keys, (key) => draftByKey.value.get(key));
  const areOpen = useForKeys(keys, (key) => opened.value === key);
  const [isTicked] = useForKeys(keys, () => selected.value.has(row.id));
  const documents = useMemo(() => {
    // The draft has a setting whole, with the secrets that the table hides.
    const hasSecret = entries.some((entry) => hasMasked(entry?.stored?.value));
    return keys.map((key, at) => {
      if (entries[at]?.flag || environmentOf(key, declared)) return undefined;
      if (!drafted[at]) return entries[at]?.stored;
      const { value, secret, problem } = drafted[at];
      return value === undefined || hasSecret || secret || problem || kind === "flags" ? undefined : ({ key, value } as KeyValue);
    });
  }, [drafted, ...entries]);
  const settings = useSettings(documents, view.schemas);
  const shape = settings.find((each) => each?.root)?.root?.shape;
  const title = kind === "settings" ? shape?.text("title") : undefined;
  const description = note ?? shape?.text("description") ?? entries.map((each) => each?.flag && descriptionOf(each.flag.definition ?? "")).find(Boolean);
  const placeOf = (key: Bytes) => `${name} in ${lastName(folderOf(row, key))}`;
  function close(at: number) {
    if (opened.peek() !== keys[at]) return;
    openEditor();
    afterRendering(() => focusCell(element.current?.cells[at + 1]));
  }

  function content(key: Bytes, at: number) {
    const [entry, edit, setting] = [entries[at], drafted[at], settings[at]];
    const environment = environmentOf(key, declared);
    if (contents.entries.has(key) && !entry?.stored) return <span class="muted">Loading…</span>;
    if (contents.listedUpTo && key > contents.listedUpTo) return <Badge>Not listed</Badge>;
    if (environment && areOpen[at]) {
      return <VariableEditor contents={contents} environment={environment} name={name} all={declared} onClose={() => close(at)} />;
    }
    if (kind === "flags" && (edit ? !isDeletion(edit) : entry?.flag)) {
      return (
        <div class="matrix-flag">
          <div class="grow">
            <FlagSwitch name={name} flagKey={key} flag={entry?.stored && { ...entry.flag, stored: entry.stored }} drafted={edit} />
          </div>
          <Button small kind="quiet" icon={mayWrite(key) ? "edit" : "eye"} label={`Open ${placeOf(key)}`} onClick={() => openEditor(key)} />
        </div>
      );
    }
    let value = mayRead(key) ? <Badge tone="warn">Missing</Badge> : <Badge>No access</Badge>;
    if (setting) value = <SettingValue setting={setting} all={settings} />;
    else if (edit) value = <DraftedValue entry={edit} hasSecret={entries.some(isHidden)} />;
    else if (entry) value = <StoredVariable entry={entry} />;
    if (environment || setting || edit) {
      return (
        <button type="button" class="matrix-value" onClick={() => openEditor(key)}>
          <span class="sr-only">{`${placeOf(key)}: `}</span>
          {value}
        </button>
      );
    }
    // The nearest earlier environment is the usual source of a promotion.
    const source = [...keys.slice(0, at).reverse(), ...keys.slice(at)].find((each) => contents.entries.has(each));
    if (!source || kind === "variables" || !mayWrite(key)) return value;
    return (
      <div class="row">
        {value}
        <Button small kind="quiet" onClick={() => (job.value = { kind: "promote", rows: [row], source: folderOf(row, source), target: folderOf(row, key) })}>
          Copy from {lastName(folderOf(row, source))}
        </Button>
      </div>
    );
  }

  function cell(key: Bytes, at: number) {
    const isProtected = covering(rules, key).length > 0;
    const sets = pending.get(key) ?? [];
    const edit = drafted[at];
    const isOvertaken = edit && mayRead(key) && edit.baseRevision !== (contents.entries.get(key)?.mod_revision ?? 0n);
    return (
      <td
        key={key}
        colSpan={isShared ? columns.length : undefined}
        class={`${isProtected ? "matrix-protected" : ""} ${edit ? "matrix-drafted" : ""}`}
        data-place={lastName(folderOf(row, key))}
      >
        <div class="grow">
          {content(key, at)}
          {edit && <small class="matrix-unsaved">{isOvertaken ? "Not saved, and somebody else has changed it" : "Not saved yet"}</small>}
          {sets.slice(0, PENDING_SHOWN).map((set) => (
            <Pending key={String(set.id)} set={set} />
          ))}
          {sets.length > PENDING_SHOWN && <a href={href("changes")}>and {sets.length - PENDING_SHOWN} more</a>}
        </div>
      </td>
    );
  }

  function editorBelow(key: Bytes, at: number) {
    if (!areOpen[at] || environmentOf(key, declared)) return null;
    return (
      <tr key={key} class="row-editor">
        <td colSpan={columns.length + 1}>
          <RowEditor name={key} title={placeOf(key)} onDelete={() => (job.value = { kind: "delete", rows: [row], ticked: [folderOf(row, key)] })} onClose={() => close(at)} />
        </td>
      </tr>
    );
  }

  return (
    <>
      <tr ref={element} data-row={row.path}>
        <th scope="row">
          <div class="badges">
            {keys.some(mayWrite) && <input type="checkbox" aria-label={`Select ${name}`} checked={isTicked} onChange={() => tick([row], !isTicked)} />}
            <button type="button" class="matrix-name" aria-haspopup="dialog" onClick={() => setShowsAbout(true)}>
              <strong class={kind === "variables" ? "mono" : undefined}>{title ? visible(title) : name}</strong>
            </button>
            {title && title.toLowerCase() !== name && <small>{name}</small>}
            {row.differs && <Badge>Differs</Badge>}
            {isShared && <Badge>Outside the environments</Badge>}
          </div>
          {description && <small class="matrix-text">{visible(description)}</small>}
          {showsAbout && <About row={row} view={view} note={description} onClose={() => setShowsAbout(false)} />}
        </th>
        {keys.map(cell)}
      </tr>
      {keys.map(editorBelow)}
    </>
  );
}

function Pending({ set }: { set: ChangeSet }) {
  const time = set.awaits_end ? set.period?.end_unix_ms : set.schedule?.at_unix_ms;
  return (
    <div class="matrix-pending">
      <StateBadge set={set} /> <a href={href("changes", { id: set.id })}>{titleOf(set)}</a>
      {!!time && (
        <small>
          {set.awaits_end ? "Ends" : "Starts"} {showWithZone(time)}
        </small>
      )}
    </div>
  );
}
