/**
 * A small demo app whose page shows each visitor's messages to all visitors at once. This code is shared by the app's
 * three versions, which differ only in how they distribute a message. When the app is ready, it prints
 * {"msg":"ready","app":"host:port","events":"host:port","path":...}.
 */
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";

/** Distributes messages to the browsers. */
export interface Wire {
  /** The event stream that browsers open: a separate server's, or `null` for this app's `/events`. */
  readonly stream: { readonly address: string; readonly path: string } | null;
  /** Publishes a message, given as JSON text. Resolves when the sender's request can be acknowledged. */
  say(word: string): Promise<void>;
}

/** The event streams of the browsers that are connected to the app itself. */
export class Listeners {
  readonly #open = new Set<ServerResponse>();

  add(response: ServerResponse): void {
    response.writeHead(200, { "content-type": "text/event-stream", "cache-control": "no-cache" });
    response.write(": hello\n\n");
    this.#open.add(response);
    response.once("close", () => this.#open.delete(response));
  }

  tell(word: string): void {
    for (const response of this.#open) response.write(`data: ${word}\n\n`);
  }
}

const page = (stream: string): string => `<!doctype html>
<title>Live</title>
<form><input name="text" aria-label="Say" autofocus> <button>Say</button></form>
<ul></ul>
<script>
  new EventSource(${JSON.stringify(stream)}).onmessage = ({ data }) => {
    document.querySelector("ul").prepend(Object.assign(document.createElement("li"), { textContent: JSON.parse(data).text }));
  };
  document.querySelector("form").onsubmit = (event) => {
    event.preventDefault();
    const text = event.target.text.value;
    fetch("/say", { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ text }) });
    event.target.reset();
  };
</script>
`;

async function bodyOf(request: IncomingMessage): Promise<string> {
  let body = "";
  for await (const text of request.setEncoding("utf8")) body += text;
  return body;
}

/** Serves the app on a local port. Port 0 picks a free one. */
export function serveLiveApp(
  wire: Wire,
  listeners: Listeners,
  port = Number(process.env["PORT"] ?? 0),
): void {
  const { stream } = wire;
  const streamUrl = stream === null ? "/events" : `http://${stream.address}${stream.path}`;
  const answer = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    if (request.url === "/") {
      response.writeHead(200, { "content-type": "text/html; charset=utf-8" }).end(page(streamUrl));
    } else if (request.url === "/events" && stream === null) listeners.add(response);
    else if (request.url === "/say" && request.method === "POST") {
      const word = await bodyOf(request);
      JSON.parse(word);
      await wire.say(word);
      response.writeHead(201, { "content-type": "application/json" }).end("{}");
    } else response.writeHead(404).end();
  };
  const server = createServer((request, response) => {
    answer(request, response).catch((error: unknown) => response.writeHead(500).end(String(error)));
  });
  server.listen(port, "127.0.0.1", () => {
    const address = server.address();
    const app = `127.0.0.1:${typeof address === "object" ? address?.port : port}`;
    const events = { events: stream?.address ?? app, path: stream?.path ?? "/events" };
    console.log(JSON.stringify({ msg: "ready", app, ...events }));
  });
}
