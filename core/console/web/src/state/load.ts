import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Code, hasCode, isOutage } from "../api";
import type { Bytes } from "../lib/bytes";
import { listeners, refresh } from "./live";
import { loggedIn } from "./session";

const MIN_PAUSE_MS = 300;
const RETRY_MS = 2000;

export interface Load<T> {
  /** Undefined until the first result for the current dependencies. It stays during a refresh and an outage. */
  data?: T;
  error?: unknown;
}

interface LoadOptions<T> {
  /** Selects the keys whose changes cause a refresh. The default is all keys. */
  live?: false | ((key: Bytes) => boolean);
  /** For data that changes without an event on a key that the user may read. A function must stay the same one. */
  pollMs?: number | ((data?: T) => number);
}

/** Loads data, and again after a change of keys, an action, a new login or a new connection. */
export function useLoad<T>(
  load: (signal: AbortSignal) => Promise<T>,
  dependencies: unknown[],
  { live = () => true, pollMs }: LoadOptions<T> = {},
): Load<T> {
  const subject = useMemo(() => ({ load, live, pollMs }), [...dependencies, pollMs]);
  const [result, setResult] = useState<Load<T> & { subject?: unknown }>({});

  // An ordinary effect would wait for the next frame before it sends the request.
  useLayoutEffect(() => {
    const { load, live, pollMs } = subject;
    const stop = new AbortController();
    let data: T | undefined;
    let timer: number | undefined;
    let running = false;
    let dueAt = Infinity;
    let restedAt = 0;

    function schedule(at: number) {
      dueAt = Math.min(dueAt, at);
      clearTimeout(timer);
      if (!running && dueAt < Infinity) timer = setTimeout(run, dueAt - performance.now());
    }

    async function run() {
      dueAt = Infinity;
      if (!loggedIn.peek() || (document.hidden && data !== undefined)) return;
      const startedAt = performance.now();
      let error: unknown;
      running = true;
      restedAt = startedAt + MIN_PAUSE_MS;
      try {
        data = await load(stop.signal);
      } catch (failure) {
        error = failure;
        if (hasCode(error, Code.PermissionDenied) || hasCode(error, Code.NotFound)) data = undefined;
      }
      running = false;
      if (stop.signal.aborted) return;
      setResult({ subject, data, error });
      // In a store that changes all the time, a costly load must not run without a pause.
      const now = performance.now();
      restedAt = now + Math.max(MIN_PAUSE_MS, Math.min(3 * (now - startedAt), 5000));
      if (dueAt > 0) dueAt = Math.max(dueAt, restedAt);
      const pauseMs = typeof pollMs === "function" ? pollMs(data) : (pollMs ?? Infinity);
      schedule(now + (isOutage(error) ? RETRY_MS : pauseMs));
    }

    function listener(keys?: Bytes[]) {
      if (!keys) schedule(0);
      else if (live && keys.some(live)) schedule(restedAt);
    }

    listeners.add(listener);
    void run();
    return () => {
      listeners.delete(listener);
      clearTimeout(timer);
      stop.abort();
    };
  }, [subject]);

  return result.subject === subject ? result : {};
}

export interface Action<A extends unknown[]> {
  run: (...parameters: A) => Promise<void>;
  busy: boolean;
  error: unknown;
}

/** Runs one write at a time, keeps its error, and then refreshes the screen. */
export function useAction<A extends unknown[]>(action: (...parameters: A) => unknown): Action<A> {
  const running = useRef(false);
  const [{ error }, setOutcome] = useState<{ error?: unknown }>({});
  async function run(...parameters: A) {
    if (running.current) return;
    running.current = true;
    setOutcome({});
    try {
      await action(...parameters);
      setOutcome({});
    } catch (error) {
      setOutcome({ error });
    }
    running.current = false;
    refresh();
  }
  return { run, busy: running.current, error };
}

/** Returns the value once it has stayed the same for a while. */
export function useSettled<T>(value: T, delayMs: number): T {
  const [settled, setSettled] = useState(value);
  useLayoutEffect(() => {
    const timer = setTimeout(() => setSettled(value), delayMs);
    return () => clearTimeout(timer);
  }, [value, delayMs]);
  return settled;
}
