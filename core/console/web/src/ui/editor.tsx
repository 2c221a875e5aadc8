import { isolateHistory } from "@codemirror/commands";
import { json } from "@codemirror/lang-json";
import { setDiagnostics } from "@codemirror/lint";
import { Annotation, Compartment, EditorState, Transaction } from "@codemirror/state";
import { EditorView, keymap } from "@codemirror/view";
import { useLayoutEffect, useRef } from "preact/hooks";
import { editorOffset, LineEnds } from "../lib/line-ends";
import { setup } from "./editor-setup";
import { Icon } from "./icon";

/** A fault between two offsets of the text. */
export interface Problem {
  from: number;
  to: number;
  message: string;
}

interface EditorProps {
  label: string;
  value: string;
  /** Without it, the text can only be read. */
  onChange?: (value: string) => void;
  problems?: Problem[];
  /** Turns off the support for JSON. */
  plain?: boolean;
  /** Enter calls it in a text of one line. Shift-Enter still begins another line. */
  onDone?: () => void;
  /** A new value can be undone, unless it comes with a new revision: then somebody else may have made it. */
  revision?: bigint;
}

const mode = new Compartment();
/** Marks a change that the user did not make in the editor. */
const given = Annotation.define<boolean>();

export function Editor({ label, value, onChange, problems, plain, onDone, revision }: EditorProps) {
  const host = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  const shown = useRef(value);
  const ends = useRef<LineEnds>(null);
  ends.current ??= new LineEnds(value);
  const shownRevision = useRef(revision);
  const notify = useRef({ onChange, onDone });
  notify.current = { onChange, onDone };
  const readOnly = !onChange;

  useLayoutEffect(() => {
    // In a shadow root, CodeMirror uses constructed style sheets, which the policy allows.
    const root = host.current?.attachShadow({ mode: "open" });
    const listener = EditorView.updateListener.of(({ docChanged, changes, startState, state, transactions }) => {
      if (!docChanged || transactions.some((each) => each.annotation(given))) return;
      changes.iterChanges((from, to, at, _, inserted) => {
        const first = state.doc.lineAt(at).number - 1;
        const removed = startState.doc.lineAt(to).number - startState.doc.lineAt(from).number;
        ends.current?.replace(first, first + removed, inserted.lines - 1);
      });
      const text = ends.current?.join(state.doc.toJSON()) ?? "";
      if (text === shown.current) return;
      shown.current = text;
      notify.current.onChange?.(text);
    });
    function finishLine({ state }: EditorView): boolean {
      if (!notify.current.onDone || state.doc.lines > 1) return false;
      notify.current.onDone();
      return true;
    }
    view.current = new EditorView({
      root,
      parent: root,
      doc: shown.current,
      extensions: [keymap.of([{ key: "Enter", run: finishLine }]), setup, listener, mode.of([])],
    });
    return () => view.current?.destroy();
  }, []);

  useLayoutEffect(() => {
    const attributes = EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" });
    const effects = mode.reconfigure([attributes, EditorState.readOnly.of(readOnly), plain ? [] : json()]);
    view.current?.dispatch({ effects });
  }, [label, readOnly, plain]);

  useLayoutEffect(() => {
    const undoable = revision === shownRevision.current;
    shownRevision.current = revision;
    if (value === shown.current) return;
    const changes = { from: 0, to: view.current?.state.doc.length, insert: value };
    shown.current = value;
    ends.current = new LineEnds(value);
    view.current?.dispatch({
      changes,
      annotations: [given.of(true), Transaction.addToHistory.of(undoable), isolateHistory.of("full")],
    });
  }, [value, revision]);

  useLayoutEffect(() => {
    const inside = problems?.filter(({ to }) => to <= shown.current.length) ?? [];
    const marks = inside.map((problem) => ({ ...problem, ...rangeOf(problem), severity: "error" as const }));
    view.current?.dispatch(setDiagnostics(view.current.state, marks));
  }, [problems]);

  function rangeOf({ from, to }: Problem) {
    return { from: editorOffset(shown.current, from), to: editorOffset(shown.current, to) };
  }

  function select(problem: Problem) {
    const { from, to } = rangeOf(problem);
    view.current?.dispatch({ selection: { anchor: from, head: to }, scrollIntoView: true });
    view.current?.focus();
  }

  return (
    <div class="editor">
      <div ref={host} />
      <div class="editor-problems" aria-live="polite">
        {problems?.map((problem) => (
          <button type="button" key={problem.message} onClick={() => select(problem)}>
            <Icon name="alert" />
            {problem.message}
          </button>
        ))}
      </div>
    </div>
  );
}
