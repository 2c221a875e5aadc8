import { setTimeout as pause } from "node:timers/promises";

/** The bound of every wait. It suits a very busy machine, so lower it while you write a test. */
export const TIMEOUT_MS = 1000 * Number(process.env.CFGSTORE_TEST_TIMEOUT_SECS ?? 90);

/** Repeats `attempt` until it neither throws nor returns false, and returns its result. */
export async function until<T>(attempt: () => T | Promise<T>): Promise<Exclude<T, false>> {
  const deadline = Date.now() + TIMEOUT_MS;
  for (let pauseMs = 20; ; pauseMs = Math.min(2 * pauseMs, 250)) {
    try {
      const result = await attempt();
      if (result !== false) return result as Exclude<T, false>;
      throw new Error(`this never became true: ${attempt}`);
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await pause(pauseMs);
  }
}
