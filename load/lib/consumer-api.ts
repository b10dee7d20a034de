/** Calls the HTTP routes of job consumers, as a worker or an operator would. */
import type { HistoryRecord, HttpConnection } from "./http-client.ts";

export interface PulledJob extends HistoryRecord {
  readonly receipt: string;
  readonly attempt: number;
}

export interface Pulled {
  readonly messages: readonly PulledJob[];
}

export interface Acknowledged {
  readonly stale: readonly string[];
}

/** The fields of `GET /consumers/NAME` that the load programs read. */
export interface ConsumerView
  extends Readonly<Record<"lag" | "open" | "waitingPulls" | "done" | "lost" | "dead", number>> {
  readonly state: string;
}

export const JSON_BODY = { "content-type": "application/json" } as const;
export const BATCH_BODY = { "content-type": "application/x-ndjson" } as const;

type Method = Parameters<HttpConnection["ask"]>[0];

/** Sends and reads JSON. Rejects for a status other than 2xx. */
async function askJson<Shape>(
  connection: HttpConnection,
  method: Method,
  path: string,
  json?: object,
): Promise<Shape> {
  const { status, body } = await connection.ask(method, path, JSON.stringify(json), json && JSON_BODY);
  if (status >= 300) throw new Error(`${method} ${path}: ${status} ${body}`);
  return JSON.parse(body || "null") as Shape;
}

export function pull(connection: HttpConnection, consumer: string, query: string): Promise<Pulled> {
  return askJson(connection, "POST", `/consumers/${consumer}/pull?${query}`);
}

/** Acknowledges these jobs as done. Rejects if a receipt is stale. */
export async function finish(
  connection: HttpConnection,
  consumer: string,
  { messages }: Pulled,
): Promise<void> {
  const done = messages.map(({ receipt }) => receipt);
  const { stale } = await askJson<Acknowledged>(connection, "POST", `/consumers/${consumer}/ack`, { done });
  if (stale.length > 0) throw new Error(`${stale.length} receipts of ${consumer} were stale`);
}
