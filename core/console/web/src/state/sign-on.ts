// Single sign-on. Only this tab knows the secrets of its login, so nobody can make it finish another one.
import { postJson, token } from "../api/http";
import { replaceAddress } from "./router";
import { signedOn } from "./session";
import { storedSignal, visit } from "./stored";

interface Secrets {
  state: string;
  nonce: string;
  verifier: string;
}

/** The login for which the browser has gone to the provider, and the view from which it began. */
const pending = storedSignal<(Secrets & { view: string }) | undefined>("signOn", undefined);

const ask = <T>(step: string, body: object) => postJson<T>(`/console/sso/${step}`, body, { anonymous: true });

export async function startSignOn(): Promise<void> {
  const { url, redirect_url, ...secrets } = await ask<Secrets & { url: string; redirect_url: string }>("start", {});
  // A page of another origin could not read the secrets.
  if (new URL(redirect_url).origin !== location.origin) {
    throw new Error(`Single sign-on works only at ${redirect_url}, so open the console there.`);
  }
  pending.value = { ...secrets, view: location.hash };
  visit(url);
}

/** Uses the provider's response in the address, if there is one, and removes it from the browser's history. */
export async function finishSignOn(): Promise<void> {
  const { code, state, error, error_description } = Object.fromEntries(new URLSearchParams(location.search));
  if (!code && !error) return;
  const login = pending.peek();
  pending.value = undefined;
  replaceAddress(`/${login?.view ?? ""}`);
  // This comes first, because anybody can write an error's text into a link.
  if (!login || state !== login.state) {
    throw new Error("This login did not begin in this tab, because its state differs. Log in again.");
  }
  if (error) {
    const reason = error_description ? `${error_description} (${error})` : error;
    throw new Error(`The identity provider refused the login: ${reason}. Try again, or tell an administrator.`);
  }
  const { nonce, verifier } = login;
  const session = await ask<{ token: string; author: string }>("finish", { code, nonce, verifier });
  signedOn.value = session.author;
  token.value = session.token;
}
