/** The clients of the power-cut campaign, and the checks of the responses and messages that they received. */
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { HttpConnection, readHistory } from "../../lib/http-client.ts";
import { openSse, type SseStream } from "../../lib/sse-stream.ts";
import { delay } from "../../lib/support.ts";
import { type Report, until } from "../harness/campaign.ts";
import { KeptSession } from "../harness/kept-session.ts";

const TOPIC = "readings";
/** The fraction of publishes that ask for an acknowledgement. It is small, so that most power cuts hit while some messages are unsynced. */
const ACKNOWLEDGED_RATIO = 0.05;
const PAUSE_MS = 5;

export class Clients {
  /** The payloads of the acknowledged publishes. Each payload is unique, and begins with the name of the way in which it was sent. */
  readonly acknowledged = new Set<string>();
  /** The payload of every event id that any client has seen. */
  readonly payloads = new Map<string, string>();
  /** The payloads that the node stores, by event id. */
  readonly stored = new Map<string, string>();
  gaps = 0;
  readonly #node: ClusterNode;
  readonly #report: Report;
  readonly #publishers: readonly KeptSession[];
  readonly #subscriber: KeptSession;
  readonly #received = new Set<string>();
  readonly #streamed = new Set<string>();
  #stream: SseStream | null = null;
  #lastEventId: string | null = null;
  #serial = 0;

  constructor(node: ClusterNode, report: Report) {
    this.#node = node;
    this.#report = report;
    const onDone = ({ payload }: { readonly payload: string }, reason: number): void => {
      if (reason < 0x80) this.acknowledged.add(payload);
    };
    this.#publishers = ([4, 5, 5] as const).map(
      (level, nth) => new KeptSession({ name: `device-${nth}`, level, events: { onDone }, report }),
    );
    const onMessage = (payload: string): void => {
      if (this.#received.has(payload) && payload.startsWith("qos2")) report("doubled", payload);
      this.#received.add(payload);
    };
    this.#subscriber = new KeptSession({ name: "subscriber", level: 5, events: { onMessage }, report });
  }

  get #sessions(): readonly KeptSession[] {
    return [this.#subscriber, ...this.#publishers];
  }

  async start(): Promise<void> {
    await this.resume();
    await this.#subscriber.client?.subscribe([TOPIC], 2);
  }

  /** Checks the node's messages after a restart, and reconnects all clients. */
  async resume(): Promise<void> {
    await this.#checkStore();
    const lastId = this.#lastEventId;
    const gapsDue = this.gaps + Number(lastId !== null && !this.stored.has(lastId));
    this.#stream = await openSse(this.#node.http, `/topic/stream?topic=${TOPIC}&from=earliest`, lastId, {
      onEvent: ({ event, id, data }) => {
        if (event === "gap") {
          this.gaps += 1;
          if (this.gaps > gapsDue) this.#report("gap", `a gap after ${lastId}, which is not lost`);
        } else if (id !== undefined) {
          this.#lastEventId = id;
          this.#streamed.add(id);
          this.#saw(id, data);
        }
      },
      onClose: () => undefined,
    });
    await until(`the stream reports that ${lastId} is lost`, () => this.gaps >= gapsDue);
    await Promise.all(this.#sessions.map((session) => session.settle(this.#node, true)));
  }

  /** Publishes until `signal` aborts. */
  async publish(random: () => number, signal: AbortSignal): Promise<void> {
    const http = new HttpConnection(this.#node.http);
    while (!signal.aborted) {
      this.#serial += 1;
      const client = this.#publishers[this.#serial % this.#publishers.length]?.client;
      const text = `${this.#serial} ${"x".repeat(300 * random())}`;
      const kind = Math.floor((3 * random()) / ACKNOWLEDGED_RATIO);
      if (kind === 0) void this.#post(http, `http ${text}`);
      else if (kind === 1 || kind === 2) client?.publish(TOPIC, `qos${kind} ${text}`, kind);
      else client?.publishLoose(TOPIC, `qos0 ${text}`);
      await delay(PAUSE_MS);
    }
    http.close();
  }

  /** Reads the whole history again, and waits until both subscribers have what they must get. */
  async checkAll(): Promise<void> {
    await until("all publishes are done", () => this.#publishers.every((it) => it.store.outboundCount === 0));
    const before = [...this.stored.keys()];
    this.stored.clear();
    await this.#checkStore();
    for (const id of before) if (!this.stored.has(id)) this.#report("missing", `${id} was stored earlier`);
    const queued = [...this.acknowledged].filter((payload) => payload.startsWith("qos"));
    await until("the persistent session has everything", () => queued.every((it) => this.#received.has(it)));
    await until("the stream has everything", () =>
      [...this.stored.keys()].every((id) => this.#streamed.has(id)),
    );
  }

  async disconnect(): Promise<void> {
    this.#stream?.close();
    await Promise.all(this.#sessions.map((session) => session.leave()));
  }

  async #post(http: HttpConnection, payload: string): Promise<void> {
    const response = await http.ask("POST", `/topics/${TOPIC}/messages?qos=0`, payload).catch(() => null);
    if (response?.status !== 201) return;
    this.acknowledged.add(payload);
    this.#saw(JSON.parse(response.body).id, payload);
  }

  async #checkStore(): Promise<void> {
    const http = new HttpConnection(this.#node.http);
    const after = [...this.stored.keys()].at(-1) ?? null;
    await readHistory(
      http,
      TOPIC,
      ({ id, payload = "" }) => {
        this.stored.set(id, payload);
        this.#saw(id, payload);
      },
      { after },
    ).finally(() => http.close());
    const stored = new Set(this.stored.values());
    for (const payload of this.acknowledged) if (!stored.has(payload)) this.#report("missing", payload);
  }

  #saw(id: string, payload: string): void {
    if ((this.payloads.get(id) ?? payload) !== payload) this.#report("diverged", `${id} names two messages`);
    this.payloads.set(id, payload);
  }
}
