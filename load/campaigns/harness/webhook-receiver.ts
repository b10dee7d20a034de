/** A webhook endpoint that verifies each request with the Standard Webhooks library, and checks the order of the messages. */
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import { Webhook } from "standardwebhooks";
import type { HistoryRecord } from "../../lib/http-client.ts";

export class Receiver {
  /** The `webhook-id` of each message, by its payload. */
  readonly ids = new Map<string, string>();
  repeats = 0;
  /** Counts the violations of each guarantee. */
  readonly faults = { unsigned: 0, "out of order": 0, "with a changed id": 0, "with a spent attempt": 0 };
  /** Returns the status for a correctly signed request. Only a message that gets a 2xx counts as received. */
  statusFor: (record: HistoryRecord) => number = () => 204;
  /** The offset of the latest message received, by topic. */
  readonly #offsets = new Map<string, number>();
  readonly #webhook: Webhook;
  readonly #port: number;
  readonly #server = createServer((request, response) => {
    buffer(request).then(
      (body) => response.writeHead(this.#take(request, body)).end(),
      () => response.destroy(),
    );
  });

  constructor(port: number, secret: string) {
    this.#port = port;
    this.#webhook = new Webhook(secret);
  }

  async start(): Promise<void> {
    await once(this.#server.listen(this.#port, "127.0.0.1"), "listening");
  }

  /** Stops as in a crash: requests in progress get no response. */
  stop(): void {
    this.#server.close().closeAllConnections();
  }

  #take({ headers }: IncomingMessage, body: Buffer): number {
    let record: HistoryRecord;
    try {
      record = this.#webhook.verify(body, headers as Record<string, string>) as HistoryRecord;
    } catch {
      this.faults.unsigned += 1;
      return 401;
    }
    const status = this.statusFor(record);
    if (status >= 300) return status;
    const { topic, offset, payload = "" } = record;
    const id = String(headers["webhook-id"]);
    const last = this.#offsets.get(topic) ?? -1;
    // Each message must be the next in its topic, or a repeat of the topic's latest message.
    if (offset !== last && offset !== last + 1) this.faults["out of order"] += 1;
    if ((this.ids.get(payload) ?? id) !== id) this.faults["with a changed id"] += 1;
    if (headers["jangada-attempt"] !== "1") this.faults["with a spent attempt"] += 1;
    if (this.ids.has(payload)) this.repeats += 1;
    this.#offsets.set(topic, offset);
    this.ids.set(payload, id);
    return status;
  }
}
