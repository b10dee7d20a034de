/** Provides a mock node that is given a list of handlers. Each request uses the next handler, and the last one is repeated. */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { onTestFinished } from "vitest";

/** Handles one request. */
export type Deed = (request: IncomingMessage, response: ServerResponse) => void;

export interface PlayedNode {
  readonly url: string;
  /** The URLs of the requests received. */
  readonly asked: readonly string[];
}

/** Starts a mock node, which is closed when the test ends. */
export async function playNode(...deeds: readonly Deed[]): Promise<PlayedNode> {
  const asked: string[] = [];
  const server: Server = createServer((request, response) => {
    const deed = deeds[Math.min(asked.length, deeds.length - 1)]!;
    asked.push(request.url ?? "");
    request.resume().once("end", () => deed(request, response));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  onTestFinished(() => {
    server.closeAllConnections();
    server.close();
  });
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("the played node does not listen");
  return { url: `http://127.0.0.1:${address.port}`, asked };
}

/** Responds with this status and body. */
export function answer(status: number, body: unknown = "", headers: Record<string, string> = {}): Deed {
  return (_, response) => {
    response.writeHead(status, headers).end(typeof body === "string" ? body : JSON.stringify(body));
  };
}

/** Closes the connection without a response. */
export const hangUp: Deed = (request) => request.socket.destroy();

/** Never responds. */
export const saysNothing: Deed = () => undefined;

/** Begins an event stream with this text, and either leaves it open or ends it. */
export function stream(text: string, ends: "stays open" | "ends" = "stays open"): Deed {
  return (_, response) => {
    response.writeHead(200, { "content-type": "text/event-stream" });
    response.write(text);
    if (ends === "ends") response.end();
  };
}
