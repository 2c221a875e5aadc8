import { type Bytes, EMPTY, showKey } from "../../lib/bytes";
import { prefixHref } from "../../state/router";

const FOLDER = /\/*[^/]+\/(?!$)/g;

/** Returns the last part of a key or a prefix. */
export const lastName = (name: Bytes): string => showKey(name).replace(/^(?:.*\/)?([^/]+)\/?$/, "$1");

/** Links to the folders above a key or a prefix. */
export function Breadcrumbs({ name }: { name: Bytes }) {
  return (
    <nav class="breadcrumbs" aria-label="Folders">
      <a href={prefixHref(EMPTY)}>All keys</a>
      {[...name.matchAll(FOLDER)].map(({ 0: part, index }) => (
        <a key={index} href={prefixHref(name.slice(0, index + part.length) as Bytes)}>
          {showKey(part.replace(/^\/|\/$/g, "") as Bytes)}
        </a>
      ))}
      <span title={showKey(name)}>{lastName(name)}</span>
    </nav>
  );
}
