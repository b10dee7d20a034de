/** The HTTP client of the load programs. It sends requests one at a time over a kept-alive socket, and can read a topic's whole history. */
import { Agent, type IncomingMessage, request } from "node:http";
import { loginHeader } from "./accounts.ts";
import type { Address } from "./server.ts";

export interface Answer {
  readonly status: number;
  readonly body: string;
}

const ANSWER_TIMEOUT_MS = 30_000;

function readBody(response: IncomingMessage): Promise<string> {
  return new Promise((resolve, reject) => {
    const parts: Buffer[] = [];
    response.on("data", (part: Buffer) => parts.push(part));
    response.once("error", reject);
    // If the connection breaks in the middle of the body, only "close" is emitted.
    response.once("close", () =>
      response.complete
        ? resolve(Buffer.concat(parts).toString("utf8"))
        : reject(new Error("the answer broke off")),
    );
  });
}

export class HttpConnection {
  readonly #address: Address;
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 1 });

  timeoutMs: number;

  constructor(address: Address, timeoutMs = ANSWER_TIMEOUT_MS) {
    this.#address = address;
    this.timeoutMs = timeoutMs;
  }

  /** Rejects if the connection breaks before the response is complete. The request's outcome is then unknown. */
  ask(
    method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE",
    path: string,
    body?: string | Buffer,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<Answer> {
    const { host, port, login } = this.#address;
    const length = body === undefined ? {} : { "content-length": String(Buffer.byteLength(body)) };
    return new Promise((resolve, reject) => {
      const asked = request({
        ...{ host, port, method, path, agent: this.#agent },
        headers: { ...length, ...loginHeader(login), ...headers },
        timeout: this.timeoutMs,
      });
      asked.once("timeout", () => asked.destroy(new Error(`no answer for ${this.timeoutMs} ms`)));
      asked.once("error", reject);
      asked.once("response", (response) => {
        readBody(response).then((text) => resolve({ status: response.statusCode ?? 0, body: text }), reject);
      });
      asked.end(body);
    });
  }

  close(): void {
    this.#agent.destroy();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

export type Request = Parameters<HttpConnection["ask"]>;

/** A topic's path: `/topics/<encoded name>`. */
export function topicPath(topic: string): string {
  return `/topics/${encodeURIComponent(topic)}`;
}

/** Sends one request on a new connection. */
export function askOnce(address: Address, ...asked: Request): Promise<Answer> {
  const connection = new HttpConnection(address);
  return connection.ask(...asked).finally(() => connection.close());
}

/** A record of `GET /topics/:t/messages`. */
export interface HistoryRecord {
  readonly id: string;
  readonly topic: string;
  readonly offset: number;
  readonly timestamp: number | string;
  readonly payload?: string;
  readonly userProperties?: readonly (readonly [name: string, value: string])[];
  /** Present only if the request has `?publisher=true`. */
  readonly publisher?: object | null;
}

export interface Page {
  readonly messages: readonly HistoryRecord[];
  readonly next: string | null;
}

const PAGE_LIMIT = 1000;

export interface HistoryStart {
  /** The event id after which to begin, or null to begin with the oldest message. */
  readonly after: string | null;
  /** The number of records in a page. Lower it for large payloads. */
  readonly pageLimit?: number | undefined;
  /** Further query parameters, each with its leading `&`. */
  readonly query?: string;
}

/** Calls `onRecord` for each message, oldest first. A missing topic has none. Rejects for any other error status. */
export async function readHistory(
  connection: HttpConnection,
  topic: string,
  onRecord: (record: HistoryRecord) => void,
  start: HistoryStart = { after: null },
): Promise<void> {
  let after = start.after;
  const limit = start.pageLimit ?? PAGE_LIMIT;
  for (;;) {
    const cursor: string = after === null ? "" : `&after=${encodeURIComponent(after)}`;
    const answer = await connection.ask(
      "GET",
      `${topicPath(topic)}/messages?limit=${limit}${cursor}${start.query ?? ""}`,
    );
    if (answer.status === 404) return;
    if (answer.status !== 200) {
      throw new Error(`history of ${topic}: ${answer.status} ${answer.body.slice(0, 200)}`);
    }
    const page = JSON.parse(answer.body) as Page;
    for (const record of page.messages) onRecord(record);
    if (page.messages.length === 0 || page.next === null) return;
    after = page.next;
  }
}

/** The value of one series of `GET /metrics`, named with its labels; NaN when the node has no such series. */
export async function metricOf(address: Address, series: string): Promise<number> {
  const { body } = await askOnce(address, "GET", "/metrics");
  const line = body.split("\n").find((each) => each.startsWith(`${series} `));
  return Number(line?.slice(series.length));
}
