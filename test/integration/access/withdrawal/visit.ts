/**
 * Defines a way in or out of the broker, and the visit on which a client tries it. Every visit has two topics that
 * differ only in their last level: `vault`, which a deny rule covers, and its neighbour `porch`.
 */
import { expect } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { ask, headersOf, type Ports, type Stage, urlOf } from "../matrix-stage.ts";

/** The payloads of the two topics. They are numbers so that series and alarms can read them. */
export const SECRET = 9876.5625;
export const HARMLESS = 1234.5625;

/** The words by which the denied topic and its neighbour are recognised in any output. */
export interface Marks {
  readonly denied: readonly string[];
  readonly neighbour: readonly string[];
}

export const MARKS: Marks = { denied: ["vault", String(SECRET)], neighbour: ["porch", String(HARMLESS)] };

/** Whether anything of each topic came through. */
export type Passage = Readonly<Record<keyof Marks, boolean>>;

export function passageOf(text: string, { denied, neighbour }: Marks): Passage {
  const shows = (words: readonly string[]): boolean => words.some((word) => text.includes(word));
  return { denied: shows(denied), neighbour: shows(neighbour) };
}

export interface Way {
  /** The permissions that the deny rule withdraws. */
  readonly rights: readonly ("read" | "write")[];
  /** Tries both topics. Resolves with all that came out of the broker, or with all that the broker stored. */
  readonly run: (visit: Visit) => Promise<string>;
  /** The prefix of topics that were filled before the tests. By default, each visit has new topics. */
  readonly prefix?: string;
  /** The deny rule's filter and its marks, for a way whose topics cannot have the usual names. */
  readonly rule?: Marks & { readonly filter: string };
  /** Whether the client's requests use HTTP/2. */
  readonly http2?: true;
  /** Why the deny rule closes this way for the neighbour too. */
  readonly closesAll?: string;
  /** Why deny rules do not apply. */
  readonly withoutTopic?: string;
  /** Why tokens do not apply. */
  readonly withoutToken?: string;
  /** Why the way is tried while nothing else happens in the cluster. */
  readonly alone?: string;
}

/** The client that tries a way. It has the same token on all its visits. */
export interface Guest {
  readonly user: string;
  readonly token: string;
  /** The first level of the topics of all its visits. */
  readonly root: string;
  /** What it has got in exchange for its token, such as a cookie. */
  readonly kept: Map<string, Promise<string>>;
}

/** The cluster, and the node at which the ways are tried. */
export interface Place {
  readonly stage: Stage;
  readonly node: Ports;
  /** Opens an HTTP/2 connection to the node. */
  readonly overHttp2: () => Ports;
  /** The MQTT URL of another broker, for bridges. */
  readonly remote: string;
}

interface Setting extends Place {
  readonly guest: Guest;
  /** The name of the table's row. That of a route starts with the request. */
  readonly row: string;
  readonly way: Way;
  /** The visit's number among those of its guest. */
  readonly number: number;
  /** The HTTP status of a refusal, or `null` if nothing may be refused. */
  readonly refusal: number | null;
  /** The topics that must come through, for which a probe therefore waits. */
  readonly awaited: Passage;
  readonly meanwhile: () => Promise<void>;
}

/** The HTTP equivalents of bad credentials in MQTT 3.1.1 and 5.0, and of a missing permission. */
const STATUS_OF_CONNACK: Readonly<Record<number, number>> = { 4: 401, 134: 401, 135: 403 };

export class Visit {
  readonly stage: Stage;
  readonly node: Ports;
  readonly remote: string;
  readonly guest: Guest;
  readonly row: string;
  /** A unique name for the visit's clients and consumers. */
  readonly name: string;
  /** A unique topic prefix. */
  readonly fresh: string;
  readonly prefix: string;
  /** The denied topic and its neighbour, in that order. */
  readonly topics: readonly [string, string];
  /** A filter that matches both topics. */
  readonly filter: string;
  /** A probe calls this once the way is open, and before it uses it. On one visit, access is withdrawn here. */
  readonly meanwhile: () => Promise<void>;
  readonly #setting: Setting;
  readonly #closers: (() => unknown)[] = [];

  constructor(setting: Setting) {
    const { guest, number, way } = setting;
    this.#setting = setting;
    this.stage = setting.stage;
    this.node = setting.node;
    this.remote = setting.remote;
    this.guest = guest;
    this.row = setting.row;
    this.meanwhile = setting.meanwhile;
    this.name = `${guest.root}-${number}`;
    this.fresh = `${guest.root}/${number}`;
    this.prefix = way.prefix ?? this.fresh;
    this.topics = pairUnder(this.prefix);
    this.filter = `${this.prefix}/+`;
  }

  /** Fails unless a CONNACK with this code is the refusal that the withdrawal explains. */
  assertRefusedConnection(code: number): void {
    expect(STATUS_OF_CONNACK[code], `CONNACK ${code}`).toBe(this.#setting.refusal);
  }

  /** Sends a request as the administrator, and resolves with its JSON. */
  // biome-ignore lint/suspicious/noExplicitAny: each caller reads the fields of its own route
  async admin(request: string, body?: unknown): Promise<any> {
    return JSON.parse((await this.stage.do(request, body, this.node)) || "null");
  }

  /** Sends a request as the guest. `request` is "METHOD /path". */
  send(
    request: string,
    body?: unknown,
    headers: Record<string, string> = headersOf(this.guest.token),
  ): Promise<Response> {
    const [method = "", path = ""] = request.split(" ");
    const node = this.#setting.way.http2 ? this.#setting.overHttp2() : this.node;
    return (node.http2 ?? fetch)(urlOf(node, path), {
      method,
      headers: { ...(body !== undefined && { "content-type": "application/json" }), ...headers },
      body: JSON.stringify(body),
    });
  }

  /** Fails unless a response with this status is the refusal that the withdrawal explains. */
  assertRefusal(status: number, text: string): void {
    expect(status, text).toBe(this.#setting.refusal);
    expect(text).not.toContain(String(SECRET));
  }

  /** Resolves with the headers and the body of a response, or with "" if it is a refusal. */
  async textOf(answer: Promise<Response>): Promise<string> {
    const response = await answer;
    const text = await response.text();
    if (response.ok) return `${[...response.headers].join(" ")}\n${text}`;
    this.assertRefusal(response.status, text);
    return "";
  }

  /** Tries each topic in turn, and joins the results. */
  async each(attempt: (topic: string) => Promise<string>): Promise<string> {
    return `${await attempt(this.topics[0])}\n${await attempt(this.topics[1])}`;
  }

  /** Publishes to the denied topic and then to its neighbour, as the administrator. */
  async publish(query = ""): Promise<void> {
    for (const topic of this.topics)
      await this.admin(`POST /topic/messages?topic=${topic}${query}`, payloadOf(topic));
  }

  /** Lists the visit's topics that exist, with a linearizable read. */
  stored(): Promise<string> {
    return this.stage.do(`GET /topics?prefix=${this.prefix}/`);
  }

  /**
   * Waits until a reader has the awaited topics or has ended, and returns its text. The neighbour is published last,
   * so whatever the reader would get of the denied topic has arrived by then.
   */
  async received(reader: { readonly text: string; readonly isEnded?: boolean }): Promise<string> {
    const { awaited, way } = this.#setting;
    await eventually(() => {
      const { denied, neighbour } = passageOf(reader.text, way.rule ?? MARKS);
      const isComplete = neighbour && (denied || !awaited.denied);
      if (!isComplete && !reader.isEnded) throw new Error(`still open after ${JSON.stringify(reader.text)}`);
    }, 25);
    return reader.text;
  }

  /** Repeats `read` until it shows exactly the awaited topics, and returns its text. */
  settled(read: () => Promise<string>): Promise<string> {
    return eventually(async () => {
      const text = await read();
      const { denied, neighbour } = passageOf(text, MARKS);
      expect(denied, text).toBe(this.#setting.awaited.denied);
      if (this.#setting.awaited.neighbour) expect(neighbour, text).toBe(true);
      return text;
    }, 100);
  }

  /** Returns what the guest got for its token on its first visit, when the token still worked. */
  once(name: string, get: () => Promise<string>): Promise<string> {
    const { kept } = this.guest;
    if (!kept.has(name)) kept.set(name, get());
    return kept.get(name)!;
  }

  /** Whether the resource at this path exists. */
  async exists(path: string): Promise<boolean> {
    const answer = await ask(this.node, this.stage.root.account, `GET ${path}`);
    await answer.arrayBuffer();
    return answer.ok;
  }

  atEnd(close: () => unknown): void {
    this.#closers.unshift(close);
  }

  async end(): Promise<void> {
    for (const close of this.#closers) await close();
  }
}

export const pairUnder = (prefix: string): [string, string] => [`${prefix}/vault`, `${prefix}/porch`];

export const payloadOf = (topic: string): number => (topic.includes("vault") ? SECRET : HARMLESS);
