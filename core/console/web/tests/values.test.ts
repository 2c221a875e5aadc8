import assert from "node:assert/strict";
import { type Bytes, parseKey, prefixRange, showKey, toBytes } from "../src/lib/bytes";
import { compareLines } from "../src/lib/lines";
import { pretty, readable } from "../src/lib/values";
import { inOwnWords, showComment } from "../src/lib/words";
import { bytesOf, textOf } from "../src/screens/key/text";
import { test } from "./harness";

const PARTS = [...'\\"{}[],: \r\n\0\xff\xc3', "x41", "1.10", ...["é", "\ufeff", "\u202e", "😀"].map(toBytes)];

function sequences(parts: string[], length: number): string[] {
  return length ? ["", ...sequences(parts, length - 1).flatMap((start) => parts.map((part) => start + part))] : [""];
}

test("any bytes survive an address and the editor", { only: "embedded" }, async () => {
  for (const text of sequences(PARTS, 3)) {
    assert.equal(parseKey(decodeURIComponent(encodeURIComponent(showKey(text as Bytes)))), text);
    for (const value of [text, `["${text}"]`, `{"2":${text},"1":1e400}`] as Bytes[])
      assert.equal(bytesOf(textOf(value)), value);
  }
  assert.equal(pretty('{"2":1.10,"1":[],"1":"a, b"}'), '{\n  "2": 1.10,\n  "1": [],\n  "1": "a, b"\n}');
  assert.ok(pretty("[".repeat(2000) + "]".repeat(2000)).length < 250_000);
  assert.equal(bytesOf({ text: "0f f", format: "hex" }), undefined);
  assert.deepEqual(
    ["a\xff", "\xff", ""].map((prefix) => prefixRange(prefix as Bytes).range_end),
    ["b", "\0", "\0"],
  );
});

test("only the exact envelope is hidden as sealed", { only: "embedded" }, async () => {
  assert.equal(readable(toBytes('{ "$sealed": "v1.key-1.nonce.text" }')), "<sealed>");
  assert.match(readable(toBytes('{"$sealed":"v1.key-1.nonce.text","admin":true}')), /admin/);
});

test("a comparison has all lines of both versions, also beyond its limit", { only: "embedded" }, async () => {
  const short = sequences(["a", "b"], 4);
  const pairs = [...short.flatMap((one) => short.map((other) => [one, other])), ["a".repeat(900), "b".repeat(900)]];
  for (const [before, after] of pairs) {
    const lines = compareLines([...before], [...after]);
    assert.equal(lines.map((line) => (line.before ? line.text : "")).join(""), before);
    assert.equal(lines.map((line) => (line.after ? line.text : "")).join(""), after);
  }
});

test("the console's words replace the server's, but not in a command, a key or a comment", { only: "embedded" }, async () => {
  assert.equal(inOwnWords("Change set 7 reverted it."), "Proposal 7 undid it.");
  const kept = 'WITHDRAW and /bank/withdraw have "a change set here"; run `cfgctl change revert 7`';
  assert.equal(inOwnWords(kept), kept);
  assert.equal(showComment("change set 8: Revert change set 7: Let users withdraw"), "proposal 8: Undo proposal 7: Let users withdraw");
});
