import type { Page } from "playwright-core";
import { until } from "./wait";

/**
 * Keeps the page's next call of a path such as `kv/txn` from being sent, while `action` causes it. Returns the function
 * that sends it. With `text`, it is the next such call that contains this.
 *
 * Do not use `page.route` on an open page. It returns before the renderer has switched to the intercepting loader, so a
 * request can still escape.
 */
export async function hold(page: Page, path: string, action: () => Promise<unknown>, text = ""): Promise<() => Promise<void>> {
  const call = await page.evaluateHandle(([url, text]) => {
    const call: { send?: () => void } = {};
    const original = fetch;
    window.fetch = async (target, options) => {
      if (target === url && String(options?.body).includes(text)) {
        window.fetch = original;
        await new Promise<void>((send) => Object.assign(call, { send }));
      }
      return original(target, options);
    };
    return call;
  }, [`/v3/${path}`, text] as const);
  await action();
  await until(() => call.evaluate(({ send }) => !!send));
  return () => call.evaluate(({ send }) => send?.());
}
