import { useMemo } from "preact/hooks";
import { type Load, useLoad } from "../../state/load";

/** Keeps the first result, so that a refresh reads again only after a failure or without one. */
export function useFirst<T>(read: (signal: AbortSignal) => Promise<T>, dependencies: unknown[]): Load<T> {
  const known = useMemo<{ data?: T }>(() => ({}), dependencies);
  async function load(signal: AbortSignal): Promise<T> {
    if (known.data === undefined) known.data = await read(signal);
    return known.data;
  }
  return useLoad(load, [known], { live: false });
}
