/** Makes the client behave as in a page with one tab, whose browser opens six connections to a server. */
import { onTestFinished, vi } from "vitest";

const CONNECTIONS_MAX = 6;

export interface FakePage {
  /** The method and path of each request that has got a connection. */
  readonly requests: string[];
  /** The number of connections in use. */
  readonly connections: () => number;
  /** Makes the open connections deliver nothing more, without an error, as after a device has slept. */
  readonly silence: () => void;
  /** Sends an event to the document and the window. */
  readonly dispatch: (type: string) => void;
}

export function fakePage(origin: string): FakePage {
  const [document, window] = [new EventTarget(), new EventTarget()];
  const realFetch = fetch;
  const requests: string[] = [];
  const open = new Set<{ isSilent: boolean }>();
  const waiting: (() => void)[] = [];
  vi.stubGlobal("document", Object.assign(document, { baseURI: origin }));
  vi.stubGlobal("location", { origin, href: origin });
  vi.stubGlobal("addEventListener", window.addEventListener.bind(window));
  vi.stubGlobal("removeEventListener", window.removeEventListener.bind(window));
  vi.stubGlobal("fetch", async (url: URL, init?: RequestInit) => {
    if (!init?.signal) return realFetch(url, init);
    while (open.size >= CONNECTIONS_MAX) await new Promise<void>((next) => waiting.push(next));
    init.signal.throwIfAborted();
    const connection = { isSilent: false };
    open.add(connection);
    init.signal.addEventListener("abort", () => open.delete(connection) && waiting.shift()?.());
    requests.push(`${init.method} ${url.pathname}`);
    const response = await realFetch(url, init);
    const link = new TransformStream({
      transform: (chunk, to) => void (connection.isSilent || to.enqueue(chunk)),
    });
    return new Response(response.body?.pipeThrough(link, { signal: init.signal }), response);
  });
  onTestFinished(() => void vi.unstubAllGlobals());
  return {
    requests,
    connections: () => open.size,
    silence() {
      for (const connection of open) connection.isSilent = true;
    },
    dispatch: (type) => void (type === "focus" ? window : document).dispatchEvent(new Event(type)),
  };
}
