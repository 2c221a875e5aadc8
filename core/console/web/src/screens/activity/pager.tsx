import { href, route } from "../../state/router";

/** Links the pages of a list that starts with the newest item. `before` selects the next page, if there is one. */
export function Pager({ before }: { before?: bigint }) {
  const { screen, query } = route.value;
  if (!before && !query.before) return null;
  return (
    <nav class="row end" aria-label="Pages">
      {query.before && (
        <a class="button" href={href(screen, { ...query, before: undefined })}>
          Newest
        </a>
      )}
      {before !== undefined && (
        <a class="button" href={href(screen, { ...query, before })}>
          Older
        </a>
      )}
    </nav>
  );
}
