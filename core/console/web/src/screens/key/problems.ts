import { findNodeAtLocation, type Node, type ParseError, parseTree, printParseErrorCode } from "jsonc-parser";
import { call } from "../../api";
import { toStored } from "../../api/keyring";
import { count } from "../../lib/format";
import type { Edit } from "../../state/edits";
import type { Problem } from "../../ui";
import { bytesOf, formatAdvice } from "./text";

function syntaxProblem({ text, format }: Edit): Problem {
  const errors: ParseError[] = [];
  if (format !== "hex") parseTree(text, errors, { disallowComments: true });
  if (!errors[0]) return { from: 0, to: 0, message: formatAdvice(format) };
  const { error, offset, length } = errors[0];
  const cause = printParseErrorCode(error)
    .replace(/\B[A-Z]/g, " $&")
    .toLowerCase();
  const line = text.slice(0, offset).split("\n").length;
  return { from: offset, to: offset + length, message: `Line ${line} is not JSON: ${cause}` };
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

/** Checks the syntax here, and lets the store check the schemas. */
export async function findProblems(edit: Edit, askStore: boolean, signal: AbortSignal): Promise<Problem[]> {
  const plain = bytesOf(edit);
  if (plain === undefined) return [syntaxProblem(edit)];
  if (!askStore) return [];
  const value = await toStored(edit.key, plain, edit.secret);
  const found = (await call("schemas/check", { key: edit.key, value }, { signal })).violations;
  if (!found?.count) return [];
  const root = parseTree(edit.text);
  const problems = found.violations.map(({ path, message }) => {
    const parts = path
      .split("/")
      .slice(1)
      .map((part) => part.replaceAll("~1", "/").replaceAll("~0", "~"));
    return { ...locate(root, parts), message: `${parts.join(".") || "The value"}: ${message}` };
  });
  const unlisted = Number(found.count) - problems.length;
  return unlisted ? [...problems, { from: 0, to: 0, message: `And ${count(unlisted, "more error")}` }] : problems;
}
