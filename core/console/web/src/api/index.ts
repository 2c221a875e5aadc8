// Typed calls of the JSON gateway. A call is named by its path after `/v3/`.
import { type Calls, methods, type Streams } from "../gen/api";
import { decode, encode, type Init } from "./codec";
import { ApiError, disconnected, type Options, post, postJson } from "./http";

export type * from "../gen/api";
export { ApiError, Code, hasCode, isOutage } from "./http";
export type { Init };

export async function call<P extends keyof Calls>(
  path: P,
  request: Init<Calls[P][0]>,
  options?: Options,
): Promise<Calls[P][1]> {
  const [input, output] = methods[path];
  return decode(output, await postJson(`/v3/${path}`, encode(input, request), options)) as Calls[P][1];
}

export async function* stream<P extends keyof Streams>(
  path: P,
  requests: Init<Streams[P][0]> | Init<Streams[P][0]>[],
  options?: Options,
): AsyncGenerator<Streams[P][1]> {
  const [input, output] = methods[path];
  const messages = [requests].flat().map((request) => JSON.stringify(encode(input, request)));
  const { body } = await post(`/v3/${path}`, messages.join("\n"), options);
  const reader = (body ?? disconnected()).pipeThrough(new TextDecoderStream()).getReader();
  try {
    for (let rest = ""; ; ) {
      const { done, value } = await reader.read().catch(disconnected);
      if (done) return;
      const lines = value.split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? "";
      for (const line of lines) {
        const { result, error } = JSON.parse(line);
        if (error) throw new ApiError(error.code, error.message);
        yield decode(output, result) as Streams[P][1];
      }
    }
  } finally {
    // This only fails if the stream has failed already.
    reader.cancel().catch(() => {});
  }
}
