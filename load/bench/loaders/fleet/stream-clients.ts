/** The HTTP clients of a fleet: event streams that each read their own topic, and one publisher with a pool of connections. */
import { createHmac } from "node:crypto";
import type { Socket } from "node:net";
import { drainSocket } from "../../../lib/drain-socket.ts";
import type { Address } from "../../../lib/server.ts";
import { AnswerReader } from "../../clients/http-answers.ts";
import { numberedPayload, SEQUENCE_DIGITS } from "../../clients/sequence.ts";
import {
  BYSTANDER_SEQUENCE,
  type Clients,
  FIRST_SEQUENCE,
  FLEET_PAYLOAD_BYTES,
  type FleetEvents,
  nodeAt,
  type Plan,
} from "./plan.ts";

/** Centrifugo's API key, and the secret of its tokens. */
export const CENTRIFUGO_SECRET = "only-for-the-benchmark";
/** The publisher's connection limit. A publish waits if none is idle, and that time counts as latency. */
export const POOL_MAX = 500;
const MARK = '"seq":';

interface Dialect {
  streamPath(topic: string): string;
  /** The text whose arrival shows that a stream is subscribed. */
  readonly subscribed: string;
  post(topic: string, payload: string): { path: string; headers: string; body: string };
}

/** Centrifugo's event streams take their channels from a token. */
function tokenFor(channel: string): string {
  const parts = [{ alg: "HS256" }, { sub: channel, channels: [channel] }];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", CENTRIFUGO_SECRET).update(signed).digest("base64url")}`;
}

export const DIALECTS = {
  jangada: {
    streamPath: (topic) => `/topics/${topic}/stream`,
    subscribed: "\r\n\r\n",
    post: (topic, body) => ({ path: `/topics/${topic}/messages`, headers: "", body }),
  },
  centrifugo: {
    streamPath: (topic) =>
      `/connection/uni_sse?cf_connect=${encodeURIComponent(`{"token":"${tokenFor(topic)}"}`)}`,
    subscribed: '"connect":',
    post: (topic, payload) => ({
      path: "/api/publish",
      headers: `X-API-Key: ${CENTRIFUGO_SECRET}\r\n`,
      body: `{"channel":"${topic}","data":${payload}}`,
    }),
  },
} satisfies Record<string, Dialect>;

export type DialectName = keyof typeof DIALECTS;

/** Reports each sequence number in a stream's text. Returns the end of the text, which may contain an incomplete number. */
function findSequences(text: string, onSequence: (sequence: number) => void): string {
  const length = MARK.length + SEQUENCE_DIGITS;
  let from = 0;
  for (let at = text.indexOf(MARK); at >= 0 && at + length <= text.length; at = text.indexOf(MARK, from)) {
    from = at + length;
    onSequence(Number(text.slice(at + MARK.length, from)));
  }
  return text.slice(Math.max(from, text.length - length + 1));
}

/** A pool of HTTP connections, each with at most one request in flight. */
export class Pool {
  readonly #nodes: readonly Address[];
  readonly #events: Omit<FleetEvents, "onDelivered">;
  readonly #idle: Socket[] = [];
  readonly #waiting: string[] = [];
  #opened = 0;

  constructor(nodes: readonly Address[], events: Omit<FleetEvents, "onDelivered">) {
    this.#nodes = nodes;
    this.#events = events;
  }

  send(request: string): void {
    // Use the connection that has been idle longest, so that all nodes get requests and none times out.
    const socket = this.#idle.shift();
    if (socket !== undefined) socket.write(request, "latin1");
    else {
      this.#waiting.push(request);
      if (this.#opened < POOL_MAX) this.open().catch((error: Error) => this.#events.onFailure(error.message));
    }
  }

  async open(): Promise<void> {
    const answers = new AnswerReader();
    const socket: Socket = await drainSocket(nodeAt(this.#nodes, this.#opened++), {
      onBytes: (buffer, length) => {
        for (const status of answers.feed(buffer.toString("latin1", 0, length))) {
          if (status < 300) this.#events.onAcknowledged();
          else this.#events.onFailure(`a publish was answered with ${status}`);
          this.#free(socket);
        }
      },
      onClose: () => {
        // A server may close an idle connection (RFC 9112, 9.5), and Centrifugo does so after a minute.
        const at = this.#idle.indexOf(socket);
        if (at === -1) this.#events.onFailure("a publisher's connection was closed");
        else this.#idle.splice(at, 1);
      },
    });
    this.#free(socket);
  }

  #free(socket: Socket): void {
    const request = this.#waiting.shift();
    if (request === undefined) this.#idle.push(socket);
    else socket.write(request, "latin1");
  }
}

export class StreamClients implements Clients {
  readonly count: number;
  readonly #nodes: readonly Address[];
  readonly #dialect: Dialect;
  readonly #events: FleetEvents;
  readonly #pool: Pool;
  /** The streams' paths are built in advance, so that signing tokens does not count as connection time. */
  readonly #paths: readonly string[];

  constructor(plan: Plan, nodes: readonly Address[], dialect: DialectName, events: FleetEvents) {
    this.count = plan.subscribers;
    this.#nodes = nodes;
    this.#dialect = DIALECTS[dialect];
    this.#events = events;
    this.#pool = new Pool(nodes, events);
    this.#paths = Array.from({ length: this.count }, (_, at) => this.#dialect.streamPath(`user-${at}`));
  }

  async joinBystander(): Promise<() => void> {
    const pool = new Pool(this.#nodes, {
      onAcknowledged: () => undefined,
      onFailure: this.#events.onFailure,
    });
    await pool.open();
    return () => pool.send(this.#post("bystander", BYSTANDER_SEQUENCE));
  }

  join(client: number): Promise<void> {
    const node = nodeAt(this.#nodes, client);
    const onSequence = (sequence: number): void => this.#events.onDelivered(client, sequence);
    return new Promise((resolve, reject) => {
      let [text, isSubscribed] = ["", false];
      const onBytes = (buffer: Buffer, length: number): void => {
        text += buffer.toString("latin1", 0, length);
        if (!isSubscribed) {
          if (!text.includes("\r\n")) return;
          if (!text.startsWith("HTTP/1.1 200")) reject(new Error(`a stream got ${text.split("\r\n")[0]}`));
          isSubscribed = text.includes(this.#dialect.subscribed);
          if (!isSubscribed) return;
          resolve();
        }
        text = findSequences(text, onSequence);
      };
      const onClose = (): void => {
        reject(new Error("a stream was closed"));
        this.#events.onFailure("a stream was closed");
      };
      const request = `GET ${this.#paths[client]} HTTP/1.1\r\nHost: ${node.host}\r\nAccept: text/event-stream\r\n\r\n`;
      drainSocket(node, { onBytes, onClose }).then((socket) => socket.write(request, "latin1"), reject);
    });
  }

  publish(message: number): void {
    this.#pool.send(this.#post(`user-${message % this.count}`, FIRST_SEQUENCE + message));
  }

  #post(topic: string, sequence: number): string {
    const { path, headers, body } = this.#dialect.post(topic, numberedPayload(sequence, FLEET_PAYLOAD_BYTES));
    return `POST ${path} HTTP/1.1\r\nHost: ${this.#nodes[0]?.host}\r\n${headers}Content-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
  }
}
