import { findNodeAtLocation, type Node, type ParseError, parseTree, printParseErrorCode } from "jsonc-parser";
import { call } from "../../api";
import type { Bytes } from "../../lib/bytes";
import { count } from "../../lib/format";
import type { Edit } from "../../state/draft";
import type { Problem } from "../../ui";
import { capitalised } from "./form/fields";
import { namesIn } from "./form/json";
import { readNumber } from "./form/numbers";
import { bytesOf, formatAdvice } from "./text";

/** A problem with the field at a JSON Pointer. The reason stands at that field, so it does not name it. */
export type FieldProblem = Problem & { pointer: string; reason: string };

const general = (message: string, from = 0, to = 0): FieldProblem => ({
  from,
  to,
  message,
  pointer: "",
  reason: message,
});

function syntaxProblem({ text, format }: Edit): FieldProblem {
  const errors: ParseError[] = [];
  if (format !== "hex") parseTree(text, errors, { disallowComments: true });
  if (!errors[0] || !/^\s*[{["]/.test(text)) return general(formatAdvice(format));
  const { error, offset, length } = errors[0];
  const cause = printParseErrorCode(error)
    .replace(/\B[A-Z]/g, " $&")
    .toLowerCase();
  const line = text.slice(0, offset).split("\n").length;
  return general(`Line ${line} is not JSON: ${cause}`, offset, offset + length);
}

/** Finds the part that a JSON Pointer names, or for a missing part its nearest parent. */
function locate(root: Node | undefined, parts: string[]): { from: number; to: number } {
  if (!root) return { from: 0, to: 0 };
  let node = root;
  for (const part of parts) {
    const child = findNodeAtLocation(node, [node.type === "array" ? Number(part) : part]);
    if (!child) break;
    node = child;
  }
  return { from: node.offset, to: node.offset + (node.children ? 1 : node.length) };
}

function problemAt(root: Node | undefined, pointer: string, message: string, reason: string): FieldProblem {
  const parts = namesIn(pointer);
  return { ...locate(root, parts), message: `${parts.join(".") || "The value"}: ${message}`, pointer, reason };
}

export const hasInvalid = ({ invalid = {} }: Edit): boolean => Object.keys(invalid).length > 0;

/** A field stays invalid until its own value is changed in the text, which may hold the start of what was typed. */
export function stillInvalid({ text, invalid = {} }: Edit, next: string): Edit["invalid"] {
  const valueIn = (text: string, pointer: string) => {
    const { from, to } = locate(parseTree(text), namesIn(pointer));
    return text.slice(from, to);
  };
  return Object.fromEntries(Object.entries(invalid).filter(([at]) => valueIn(text, at) === valueIn(next, at)));
}

/** Returns the problems of what was typed into the form and could not enter the text. */
export function typingProblems(edit: Edit): FieldProblem[] {
  const root = hasInvalid(edit) ? parseTree(edit.text) : undefined;
  return Object.entries(edit.invalid ?? {}).map(([pointer, typed]) => {
    const reason = readNumber(typed).problem ?? "";
    return problemAt(root, pointer, `the form has “${typed}” here. ${reason}`, reason);
  });
}

/** Checks the syntax here, and lets the store check the schemas of what is no secret. */
export async function findProblems(key: Bytes, edit: Edit, askStore: boolean, signal: AbortSignal): Promise<FieldProblem[]> {
  const plain = bytesOf(edit);
  if (plain === undefined) return [syntaxProblem(edit)];
  if (!askStore) return [];
  const found = (await call("schemas/check", { key, value: plain }, { signal })).violations;
  if (!found?.count) return [];
  const root = parseTree(edit.text);
  const problems = found.violations.map(({ path, message }) =>
    problemAt(root, path, message, `${capitalised(message)}.`),
  );
  const unlisted = Number(found.count) - problems.length;
  return unlisted ? [...problems, general(`And ${count(unlisted, "more error")}`)] : problems;
}
