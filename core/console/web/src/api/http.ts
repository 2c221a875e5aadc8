import { storedSignal } from "../state/stored";
import { isTokenOutdated } from "./etcd-texts";

/** Ends a write that gets no response, so that its form can be used again. */
const TIMEOUT_MS = 120_000;

/** The codes of gRPC that the page tells apart. */
export enum Code {
  Unknown = 2,
  InvalidArgument = 3,
  DeadlineExceeded = 4,
  NotFound = 5,
  PermissionDenied = 7,
  FailedPrecondition = 9,
  Aborted = 10,
  OutOfRange = 11,
  Unavailable = 14,
  Unauthenticated = 16,
}

export class ApiError extends Error {
  constructor(
    readonly code: Code,
    message: string,
  ) {
    super(message);
  }
}

export const hasCode = (error: unknown, code: Code): boolean => error instanceof ApiError && error.code === code;

export const isOutage = (error: unknown): boolean =>
  hasCode(error, Code.Unavailable) || hasCode(error, Code.DeadlineExceeded);

/** Empty while a login is needed. */
export const token = storedSignal("token", "");

export interface Options {
  signal?: AbortSignal;
  /** The reason for a write, which the history keeps. */
  comment?: string;
  /** The request needs no token. */
  anonymous?: boolean;
  /** The server hides the unencrypted secrets in the response, and all values in a watch. */
  masked?: boolean;
  headers?: Record<string, string>;
}

export function disconnected(): never {
  throw new ApiError(Code.Unavailable, "The server does not respond. Check your connection, and that it still runs.");
}

export async function post(path: string, body: string, options: Options = {}): Promise<Response> {
  const sentToken = token.peek();
  // A load of several steps can outlast its session.
  if (!sentToken && !options.anonymous) throw new ApiError(Code.Unauthenticated, "Your session has ended. Try again.");
  const headers = new Headers({ "Content-Type": "application/json", ...options.headers });
  if (sentToken) headers.set("Authorization", sentToken);
  if (options.masked) headers.set("Cfgstore-Mask", "true");
  if (options.comment) headers.set("Cfgstore-Comment", encodeURIComponent(options.comment));
  const response = await fetch(path, {
    method: "POST",
    headers,
    body,
    signal: options.signal ?? AbortSignal.timeout(TIMEOUT_MS),
  }).catch(disconnected);
  if (response.ok) return response;
  const error = refusal(response.status, await response.text().catch(disconnected));
  const expired = isTokenOutdated(error.message) || (response.status === 401 && !options.anonymous);
  // A late response must not end a newer session.
  if (expired && token.peek() === sentToken) token.value = "";
  throw error;
}

export async function postJson<T>(path: string, body: unknown, options?: Options): Promise<T> {
  return (await post(path, JSON.stringify(body), options)).json().catch(disconnected);
}

function refusal(status: number, body: string): ApiError {
  try {
    const json = JSON.parse(body);
    const { code, message } = json.code ? json : json.error;
    // A refusal may have no message.
    return new ApiError(code, message || `The server responded with status ${status}.`);
  } catch {
    const code = status >= 502 ? Code.Unavailable : Code.Unknown;
    return new ApiError(code, `The server responded with status ${status}: ${body.slice(0, 200)}`);
  }
}
