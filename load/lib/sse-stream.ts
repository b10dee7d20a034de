/** One parsed SSE stream. It does not reconnect. */
import { request } from "node:http";
import { createParser, type EventSourceMessage } from "eventsource-parser";
import { loginHeader } from "./accounts.ts";
import type { Address } from "./server.ts";

export interface SseHandlers {
  readonly onEvent: (event: EventSourceMessage) => void;
  /** Called when the stream has ended. No other callback follows. */
  readonly onClose: () => void;
}

export interface SseStream {
  /** Stops reading the socket until `resume` is called. */
  pause(): void;
  resume(): void;
  close(): void;
  /** The local port of the connection. */
  readonly localPort: number;
}

/** Opens a stream, and resolves when the headers arrive. Rejects if the connection fails or the status is not 200. */
export function openSse(
  address: Address,
  path: string,
  lastEventId: string | null,
  handlers: SseHandlers,
  moreHeaders: Readonly<Record<string, string>> = {},
): Promise<SseStream> {
  const headers: Record<string, string> = {
    accept: "text/event-stream",
    ...loginHeader(address.login),
    ...moreHeaders,
  };
  if (lastEventId !== null) headers["last-event-id"] = lastEventId;
  return new Promise((resolve, reject) => {
    const { host, port } = address;
    const asked = request({ host, port, path, headers, agent: false });
    asked.once("error", reject);
    asked.once("response", (response) => {
      if (response.statusCode !== 200) {
        asked.destroy();
        reject(new Error(`${path} answered ${response.statusCode}`));
        return;
      }
      const parser = createParser({ onEvent: handlers.onEvent });
      response.setEncoding("utf8");
      response.on("data", (text: string) => parser.feed(text));
      // A killed node breaks the stream, which "close" reports.
      response.on("error", () => undefined);
      response.once("close", handlers.onClose);
      resolve({
        pause: () => response.pause(),
        resume: () => response.resume(),
        close: () => asked.destroy(),
        localPort: asked.socket?.localPort ?? 0,
      });
    });
    asked.end();
  });
}
