// Converts between typed messages and the gateway's JSON, which has base64, integers as strings, and no default values.
import { shapes } from "../gen/api";

/** The default value of an enum, or the fields of a message. */
export type Shape = string | Record<string, [type: string, label: "plain" | "optional" | "repeated"]>;

/** A message in which any field may be left out. */
export type Init<T> = T extends string | number | bigint | boolean ? T : { [F in keyof T]?: Init<T[F]> };

export function encode(type: string, value: unknown): unknown {
  if (value === undefined) return undefined;
  if (Array.isArray(value)) return value.map((item) => encode(type, item));
  if (type === "Bytes") return btoa(value as string);
  if (type === "bigint") return String(value);
  const shape = shapes[type];
  if (typeof shape !== "object") return value;
  const message = value as Record<string, unknown>;
  return Object.fromEntries(Object.entries(shape).map(([name, [kind]]) => [name, encode(kind, message[name])]));
}

export function decode(type: string, json: unknown): unknown {
  if (type === "Bytes") return atob(String(json ?? ""));
  if (type === "bigint") return BigInt(String(json ?? 0));
  if (type === "number") return Number(json ?? 0);
  if (type === "string") return json ?? "";
  if (type === "boolean") return json ?? false;
  const shape = shapes[type];
  if (typeof shape !== "object") return json ?? shape;
  const message: Record<string, unknown> = {};
  for (const [name, [kind, label]] of Object.entries(shape)) {
    const field = (json as Record<string, unknown>)[name];
    if (label === "repeated") message[name] = ((field ?? []) as unknown[]).map((item) => decode(kind, item));
    else if (label === "plain" || field !== undefined) message[name] = decode(kind, field);
  }
  return message;
}
