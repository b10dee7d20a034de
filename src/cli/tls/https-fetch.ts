/** The part of `fetch` that the commands use, over an agent: Node's own `fetch` takes neither a CA nor a client certificate. */
import type { IncomingMessage } from "node:http";
import { Agent, request } from "node:https";
import type { SecureContext } from "node:tls";

/** Fetch Standard, 2.2.3 and 4.4. */
const WITHOUT_BODY: readonly number[] = [204, 205, 304];
const REDIRECTS: readonly number[] = [301, 302, 303, 307, 308];
const REDIRECTS_MAX = 20;
/** Servers close idle connections after 5 s or more, and a request must not meet that. */
const IDLE_MS_MAX = 4_000;

export type Fetch = (url: URL, init: RequestInit) => Promise<Response>;

export function httpsFetch(secureContext: SecureContext): Fetch {
  const agent = new Agent({ keepAlive: true, noDelay: true, timeout: IDLE_MS_MAX, secureContext });
  return async function follow(url, init, redirects = 0): Promise<Response> {
    if (url.protocol !== "https:") return await fetch(url, init);
    const response = await ask(agent, url, init);
    const place = REDIRECTS.includes(response.status) ? response.headers.get("location") : null;
    if (place === null || init.redirect === "manual" || redirects === REDIRECTS_MAX) return response;
    await response.body?.cancel();
    const next = new URL(place, url);
    const headers = new Headers(init.headers);
    if (next.origin !== url.origin) headers.delete("authorization");
    return await follow(next, { ...init, headers }, redirects + 1);
  };
}

async function ask(agent: Agent, url: URL, init: RequestInit): Promise<Response> {
  const asked = new Request(url, { ...init, signal: null });
  const body = Buffer.from(await asked.arrayBuffer());
  const headers = {
    ...Object.fromEntries(asked.headers),
    ...(asked.body && { "content-length": body.length }),
  };
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    request(url, { agent, method: asked.method, headers, signal: init.signal ?? undefined }, resolve)
      .on("error", reject)
      .end(body);
  });
  const { statusCode: status = 0, statusMessage: statusText = "" } = answer;
  const isEmpty = WITHOUT_BODY.includes(status);
  if (isEmpty) answer.resume();
  const response = new Response(isEmpty ? null : bodyOf(answer, init), {
    status,
    statusText,
    headers: Object.entries(answer.headers).map(([name, value]) => [name, String(value)]),
  });
  return Object.defineProperty(response, "url", { value: url.href });
}

/** Reads on demand only, and reports an abort as `fetch` does. */
function bodyOf(answer: IncomingMessage, { signal }: RequestInit): ReadableStream<Uint8Array> {
  const chunks: AsyncIterator<Buffer> = answer[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(stream) {
      const { done, value } = await chunks.next().catch((error: unknown) => {
        throw signal?.aborted ? signal.reason : error;
      });
      if (done) stream.close();
      else stream.enqueue(value);
    },
    cancel: () => void answer.destroy(),
  });
}
