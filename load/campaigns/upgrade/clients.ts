/**
 * The clients of the upgrade campaign, which know the addresses of all nodes. They report each failed attempt and each
 * lost connection to the checker in doors.ts, which verifies that the upgrade refuses no client.
 */

import { EventSource } from "eventsource";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { type HistoryRecord, topicPath } from "../../lib/http-client.ts";
import { delay } from "../../lib/support.ts";
import { type Report, until } from "../harness/campaign.ts";
import type { Seen } from "../harness/checker.ts";
import { type Attempt, keyInPayload, payloadOf } from "../harness/history.ts";
import { KeptSession, type KeptSessionOptions } from "../harness/kept-session.ts";
import type { Level, Outbound } from "../harness/strict-client.ts";
import type { Book } from "./book.ts";
import type { Doors } from "./doors.ts";

const RETRY_MS = 50;
/** The timeout for a response. A node responds to a publish within ten seconds, even without a leader. */
const ANSWER_TIMEOUT_MS = 15_000;
const ATTEMPTS_MAX = 100;

/** An HTTP client that stays with a node while it responds, and then moves to the next node. It reports each refusal to the `Doors` checker. */
export class FailoverClient {
  readonly name: string;
  readonly #nodes: readonly ClusterNode[];
  readonly #doors: Doors;
  #at = 0;

  /** The client starts at the first of `nodes`. */
  constructor(name: string, nodes: readonly ClusterNode[], doors: Doors) {
    this.name = name;
    this.#nodes = nodes;
    this.#doors = doors;
  }

  get node(): ClusterNode {
    const node = this.#nodes[this.#at % this.#nodes.length];
    if (node === undefined) throw new Error(`${this.name} knows no node`);
    return node;
  }

  /** Makes the next request go to the next node. */
  moveOn(): void {
    this.#at += 1;
  }

  /** Retries until a node responds with success, and resolves with the body. */
  ask(path: string, init: RequestInit): Promise<string> {
    return this.#try(path, () => ({ ...init, signal: AbortSignal.timeout(ANSWER_TIMEOUT_MS) }), textOf);
  }

  /** Retries until a node responds with success, and resolves with the response without reading its body. */
  open(path: string, init: RequestInit): Promise<Response> {
    return this.#try(
      path,
      () => init,
      async (response) => response,
    );
  }

  async #try<Result>(
    path: string,
    initOf: () => RequestInit,
    read: (response: Response) => Promise<Result>,
  ): Promise<Result> {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const { id, http } = this.node;
      const answer = this.#doors.knock(this.name, id);
      const init = initOf();
      try {
        const response = await fetch(`http://${http.host}:${http.port}${path}`, init);
        if (response.ok) {
          const result = await read(response);
          answer(null);
          return result;
        }
        answer(`${response.status} ${await response.text()}`);
      } catch (error) {
        // The client itself closed its stream.
        if (init.signal?.aborted === true && (init.signal.reason as Error).name === "AbortError") throw error;
        answer(describe(error));
      }
      this.moveOn();
      await delay(RETRY_MS);
    }
    throw new Error(`${this.name} was turned away ${ATTEMPTS_MAX} times`);
  }
}

function textOf(response: Response): Promise<string> {
  return response.text();
}

/** Describes an error together with its cause, because the message of `fetch` is only "fetch failed". */
function describe(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? `${error.message}: ${error.cause.message}` : error.message;
}

/** A publisher that retries every message until it is acknowledged. */
export interface Publisher {
  readonly name: string;
  acknowledged: number;
  /** Publishes until `goesOn` returns false, and resolves when every publish has a response. */
  run(goesOn: () => boolean): Promise<void>;
}

export interface PublisherPlan {
  readonly book: Book;
  /** The topics, which the publisher uses in turn. */
  readonly topics: readonly string[];
  readonly retain: boolean;
  readonly report: Report;
  /** Resolves when the next message is due. */
  readonly pause: () => Promise<void>;
}

const WINDOW = 5;
/** One in this many requests is repeated at another node, although it succeeded. */
const REPEATED_EACH = 8;

/** Connects a persistent session to the first node. After each failure, it tries the next one. */
export async function openSession(
  nodes: readonly ClusterNode[],
  doors: Doors,
  options: KeptSessionOptions,
): Promise<KeptSession> {
  const session = new KeptSession({
    ...options,
    onAttempt: ({ id }) => doors.knock(options.name, id),
    onLost(node) {
      doors.lost(options.name, node.id, "closed");
      options.onLost?.(node);
    },
  });
  await session.settle(nodes[0] as ClusterNode, true);
  let attempts = 0;
  session.roam(() => nodes[++attempts % nodes.length]);
  return session;
}

/** Returns an MQTT publisher whose session resends the unacknowledged publishes after a broken connection. */
export async function mqttPublisher(
  nodes: readonly ClusterNode[],
  doors: Doors,
  { name, level, qos }: { readonly name: string; readonly level: Level; readonly qos: 1 | 2 },
  { book, topics, retain, report, pause }: PublisherPlan,
): Promise<Publisher> {
  const attemptOf = ({ payload }: Outbound): Attempt => book.attempt(keyInPayload(payload)) as Attempt;
  const onDone = (sent: Outbound, reason: number): void => {
    if (reason >= 0x80)
      return void report("wrong_answer", `${attemptOf(sent).key} was refused with ${reason}`);
    book.ok(attemptOf(sent));
    publisher.acknowledged += 1;
  };
  const onLost = (): void => {
    if (qos === 1) for (const sent of session.store.outbound) book.sentAgain(attemptOf(sent));
  };
  const session = await openSession(nodes, doors, { name, level, report, onLost, events: { onDone } });
  const run: Publisher["run"] = async (goesOn) => {
    for (let sequence = 0; goesOn(); await pause()) {
      if (session.client === undefined || session.store.outboundCount >= WINDOW) continue;
      const { topic, key } = book.invoke(name, sequence, topics[sequence % topics.length] ?? "", { qos });
      session.client.publish(topic, payloadOf(key, sequence++), qos, retain);
    }
    await until(
      `${name} has all its answers`,
      () => session.store.outboundCount === 0,
      2 * ANSWER_TIMEOUT_MS,
    ).finally(() => session.leave());
  };
  const publisher = { name, acknowledged: 0, run };
  return publisher;
}

/**
 * Returns an HTTP publisher that retries with an Idempotency-Key. `repeater` also repeats some successful requests, and
 * must get the same response.
 */
export function httpPublisher(
  client: FailoverClient,
  repeater: FailoverClient,
  { book, topics, retain, report, pause }: PublisherPlan,
): Publisher {
  const post = async (through: FailoverClient, { key, sequence, topic }: Attempt): Promise<HistoryRecord> => {
    const headers = { "content-type": "application/json", "idempotency-key": key };
    const path = `${topicPath(topic)}/messages?qos=2&retain=${retain}`;
    return JSON.parse(await through.ask(path, { method: "POST", headers, body: payloadOf(key, sequence) }));
  };
  return {
    name: client.name,
    acknowledged: 0,
    async run(goesOn) {
      for (let sequence = 0; goesOn(); sequence++) {
        const attempt = book.invoke(client.name, sequence, topics[sequence % topics.length] ?? "", {
          qos: 2,
        });
        const { id, offset } = await post(client, attempt);
        book.ok(attempt, id, offset);
        this.acknowledged += 1;
        if (sequence % REPEATED_EACH === 0) {
          const again = await post(repeater, attempt);
          if (again.id !== id || again.offset !== offset)
            report(
              "ack_mismatch",
              `${attempt.key} is ${id} at ${offset}, then ${again.id} at ${again.offset}`,
            );
          repeater.moveOn();
        }
        await pause();
      }
    },
  };
}

/** An EventSource that reconnects to the next node when its node fails. */
export class StreamReader {
  readonly name: string;
  readonly seen: Seen[] = [];
  readonly #source: EventSource;

  constructor(client: FailoverClient, filter: string, doors: Doors, report: (detail: string) => void) {
    this.name = client.name;
    const path = `${topicPath(filter)}/stream?format=json`;
    let isOpen = false;
    this.#source = new EventSource(`http://any-node${path}`, {
      fetch: (_url, init) => client.open(path, init),
    });
    this.#source.addEventListener("open", () => {
      isOpen = true;
    });
    this.#source.addEventListener("message", ({ data, lastEventId }) => {
      const { topic, payload = "" } = JSON.parse(String(data)) as HistoryRecord;
      this.seen.push({ id: lastEventId, topic, key: keyInPayload(payload) });
    });
    for (const unexpected of ["gap", "deleted", "binary"]) {
      this.#source.addEventListener(unexpected, ({ data }) =>
        report(`${this.name}: event ${unexpected}: ${data}`),
      );
    }
    this.#source.addEventListener("error", ({ message = "ended" }) => {
      if (this.#source.readyState === EventSource.CLOSED) report(`${this.name} gave up: ${message}`);
      else if (isOpen) doors.lost(this.name, client.node.id, message);
      isOpen = false;
      client.moveOn();
    });
  }

  get isOpen(): boolean {
    return this.#source.readyState === EventSource.OPEN;
  }

  close(): void {
    this.#source.close();
  }
}
