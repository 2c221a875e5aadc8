import { call } from "../../api";
import { prefixRange, toBytes, toText } from "../../lib/bytes";
import { mayRead } from "../../state/session";

/** Followed by a user from single sign-on. A member writes the person's name there at the login. */
const PREFIX = "/_cfgstore/name/";
const MAX_NAMES = 10_000n;

/** Returns a function that gives `NAME (USER)`, or the user alone. People can edit their names, so none stands alone. */
export async function userLabels(signal: AbortSignal): Promise<(user: string) => string> {
  const range = prefixRange(toBytes(`${PREFIX}oidc:`));
  const kvs = mayRead(range.key) ? (await call("kv/range", { ...range, limit: MAX_NAMES }, { signal })).kvs : [];
  const names = new Map(kvs.map(({ key, value }) => [key.slice(PREFIX.length), toText(value)]));
  return (user) => {
    // A client with a permission on `/` can write these keys too.
    const name = names.get(user)?.match(/^[^():\p{Cc}\p{Bidi_Control}]{1,64}$/u)?.[0];
    return name ? `${name} (${user})` : user;
  };
}
