/**
 * Defines the request and response interfaces that both Node's HTTP server and the publish fast path
 * (shortcut.ts) implement.
 */
import type { IncomingMessage } from "node:http";

export type RequestHead = Pick<IncomingMessage, "method" | "url" | "headers" | "socket">;

/** The subset of `ServerResponse` needed to send a response whose body is written in one call. */
export interface WholeResponse {
  readonly req: RequestHead;
  readonly headersSent: boolean;
  readonly destroyed: boolean;
  /** Sets a header, to be sent along with those passed to `writeHead`. */
  setHeader(name: string, value: string): unknown;
  writeHead(status: number, headers: Readonly<Record<string, string | number>>): unknown;
  end(body: string): unknown;
}
