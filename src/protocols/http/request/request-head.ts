/** The parts of a request and a response that Node's server and the shortcut both have. */
import type { IncomingMessage } from "node:http";

export type RequestHead = Pick<IncomingMessage, "method" | "url" | "headers" | "socket">;

/** A response that is sent in one piece. */
export interface WholeResponse {
  readonly req: RequestHead;
  readonly headersSent: boolean;
  readonly destroyed: boolean;
  /** Adds a header to those of the later `writeHead`. */
  setHeader(name: string, value: string): unknown;
  writeHead(status: number, headers: Readonly<Record<string, string | number>>): unknown;
  end(body: string): unknown;
}
