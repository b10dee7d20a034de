/** Event streams that survive the loss of their node, by reconnecting with their last event id. */

import type { EventSourceMessage } from "eventsource-parser";
import { topicPath } from "../../lib/http-client.ts";
import type { Address } from "../../lib/server.ts";
import { openSse, type SseStream } from "../../lib/sse-stream.ts";
import { delay } from "../../lib/support.ts";
import type { Report } from "./campaign.ts";
import type { Seen } from "./checker.ts";
import { keyInPayload } from "./history.ts";

const RETRY_MS = 50;

export interface ResumeOptions {
  readonly path: string;
  /** The node for the next attempt, given the number of failed attempts so far. */
  readonly addressAt: (failures: number) => Address | undefined;
  readonly onEvent: (event: EventSourceMessage) => void;
  /** Called with each new connection. Closing the connection makes the stream reconnect. */
  readonly onOpen?: (connection: SseStream) => void;
  /** Called when a node that is ready refuses to resume the stream. */
  readonly onRefused?: (detail: string) => void;
}

export class ResumingStream {
  #connection: SseStream | undefined;
  stopped = false;
  /** The address that the stream is connected to, or `undefined` between two connections. */
  address: Address | undefined;
  /** The number of connections that the stream has opened. */
  opened = 0;
  readonly #options: ResumeOptions;
  #lastId: string | null = null;
  #failures = 0;

  constructor(options: ResumeOptions) {
    this.#options = options;
  }

  async open(): Promise<void> {
    const { path, addressAt, onEvent } = this.#options;
    const address = addressAt(this.#failures);
    if (address === undefined) throw new Error("no node is there");
    this.#connection = await openSse(address, path, this.#lastId, {
      onEvent: (event) => {
        this.#lastId = event.id ?? this.#lastId;
        onEvent(event);
      },
      onClose: () => void this.#resume(),
    });
    this.address = address;
    this.opened += 1;
    if (this.stopped) this.#connection.close();
    else this.#options.onOpen?.(this.#connection);
  }

  async #resume(): Promise<void> {
    this.address = undefined;
    await delay(RETRY_MS);
    if (this.stopped) return;
    await this.open().catch((error: Error) => {
      this.#failures += 1;
      if (/answered (?!503)/.test(error.message))
        this.#options.onRefused?.(`after id ${this.#lastId}: ${error.message}`);
      void this.#resume();
    });
  }

  stop(): void {
    this.stopped = true;
    this.#connection?.close();
  }
}

/** A subscriber that keeps every event for the checker. A gap event or a refusal to resume is a violation. */
export class Follower {
  readonly name: string;
  /** The stream's topic. It is null for a stream with a wildcard filter, whose events each name their own topic. */
  readonly topic: string | null;
  readonly seen: Seen[] = [];
  readonly stream: ResumingStream;

  constructor(
    name: string,
    filter: string,
    addressAt: ResumeOptions["addressAt"],
    report: Report,
    replays = false,
  ) {
    this.name = name;
    this.topic = filter.endsWith("#") ? null : filter;
    this.stream = new ResumingStream({
      path: `${topicPath(filter)}/stream${replays ? "?from=earliest" : ""}`,
      addressAt,
      onEvent: ({ event = "message", id = "", data }) => {
        if (event !== "message") return report("gap", `${name}: event ${event}: ${data}`);
        const { topic, payload } =
          this.topic === null
            ? (JSON.parse(data) as { topic: string; payload: string })
            : { topic: filter, payload: data };
        this.seen.push({ id, topic, key: keyInPayload(payload) });
      },
      onRefused: (detail) => {
        report("gap", `${name}: ${detail}`);
        this.stream.stop();
      },
    });
  }

  get gaveUp(): boolean {
    return this.stream.stopped;
  }
}
