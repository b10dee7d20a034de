/** The model's cluster, with a plain record of what a new reader must get. */
import type { Clock } from "../../src/base/runtime/clock.ts";
import { EventIds } from "../../src/replica/reading/event-id.ts";
import { NEWEST_CLUSTER_VERSION } from "../../src/state-machine/cluster-version.ts";
import type { Command, Envelope, PublishCommand } from "../../src/state-machine/command.ts";
import { immediateWrite } from "../../src/state-machine/transactions/commands.ts";
import { change, deny, grant, revoke, undeny, user } from "../unit/access/changes.ts";
import type { ModelNode, Replicated } from "./node.ts";

export const READER = "ana";
export const HOSTS = ["one.test", "two.test"] as const;

interface Truth {
  readonly values: Map<string, { readonly text: string; readonly expiresAtMs: number }>;
  /** The first levels that the reader may read, and the topics that it may not. */
  readonly granted: Set<string>;
  readonly denied: Set<string>;
}

export class Cluster {
  /** The running nodes. */
  readonly nodes = new Map<string, ModelNode>();
  readonly errors: unknown[] = [];
  readonly #clock: Clock;
  readonly #Node: typeof ModelNode;
  #replicated: Replicated = { log: [], tags: { streamTag: "t000", formerTags: [] }, trimmedThrough: 0 };
  #truth: Truth = { values: new Map(), granted: new Set(), denied: new Set() };
  #backup: { readonly replicated: Replicated; readonly truth: Truth; readonly head: number } | undefined;
  #head = 0;
  #restores = 0;

  constructor(clock: Clock, Node: typeof ModelNode) {
    this.#clock = clock;
    this.#Node = Node;
    this.#commit({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION });
    this.#commit(change(user("root", "@admins"), user(READER)));
    for (const host of HOSTS) this.start(host);
  }

  /** Returns the values that a new reader gets for a filter of two levels. */
  expected(filter: string): Map<string, string> {
    const { values, granted, denied } = this.#truth;
    const visible = [...values].filter(([topic, { expiresAtMs }]) => {
      const levels = topic.split("/");
      const matches = filter.split("/").every((level, at) => level === "+" || level === levels[at]);
      return matches && granted.has(levels[0]!) && !denied.has(topic) && expiresAtMs > this.#clock.nowMs();
    });
    return new Map(visible.map(([topic, { text }]) => [topic, text]));
  }

  /** The event id of the newest message. */
  get newestId(): string {
    return new EventIds(0, this.#replicated.tags).format(this.#head);
  }

  /** Returns whether a restore has lost the message with this event id. */
  isLost(id: string): boolean {
    const { streamTag, formerTags } = this.#replicated.tags;
    const [position, , tag] = id.split("-");
    return tag !== streamTag && Number(position) > (formerTags.find((it) => it.tag === tag)?.through ?? -1);
  }

  /** Sets topics in one command. An empty text clears them. */
  set(topics: readonly string[], text: string, lifetimeMs = Number.POSITIVE_INFINITY): void {
    const expiresAtMs = this.#clock.nowMs() + lifetimeMs;
    const publishes = topics.map((topic) =>
      retaining(topic, text, Number.isFinite(expiresAtMs) ? expiresAtMs : 0),
    );
    for (const topic of topics)
      if (text === "") this.#truth.values.delete(topic);
      else this.#truth.values.set(topic, { text, expiresAtMs });
    this.#head += topics.length;
    if (publishes.length === 1) this.#commit(publishes[0]!);
    else {
      const writes = publishes.map((publish) => immediateWrite(publish, null));
      this.#commit({
        kind: "transaction",
        conditions: [],
        writes,
        done: [],
        idempotency: null,
        clientId: "",
      });
    }
  }

  deleteTopic(topic: string): void {
    this.#truth.values.delete(topic);
    this.#commit({ kind: "delete-topic", topic });
  }

  toggleGrant(level: string): void {
    const { granted } = this.#truth;
    const had = granted.delete(level);
    if (!had) granted.add(level);
    this.#commit(change((had ? revoke : grant)(READER, "read", `${level}/#`)));
  }

  toggleDeny(topic: string): void {
    const { denied } = this.#truth;
    const had = denied.delete(topic);
    if (!had) denied.add(topic);
    this.#commit(change((had ? undeny : deny)(READER, "read", topic)));
  }

  trimHistory(): void {
    this.#replicated.trimmedThrough = this.#head;
  }

  backUp(): void {
    const replicated = { ...this.#replicated, log: [...this.#replicated.log] };
    this.#backup = { replicated, truth: structuredClone(this.#truth), head: this.#head };
  }

  /** Replaces all nodes with ones that start from the latest backup. */
  restore(): void {
    const { replicated, truth, head } = this.#backup!;
    const { streamTag, formerTags } = replicated.tags;
    this.#restores += 1;
    const tags = {
      streamTag: `t${String(this.#restores).padStart(3, "0")}`,
      formerTags: [...formerTags, { tag: streamTag, through: head }],
    };
    this.#replicated = { ...replicated, log: [...replicated.log], tags };
    this.#truth = structuredClone(truth);
    this.#head = head;
    for (const host of HOSTS) this.kill(host);
    for (const host of HOSTS) this.start(host);
  }

  kill(host: string): void {
    this.errors.push(...(this.nodes.get(host)?.errors ?? []));
    this.nodes.get(host)?.kill();
    this.nodes.delete(host);
  }

  /** Starts a node, or lets one that lags catch up. */
  start(host: string, bySnapshot = false): void {
    const node = this.nodes.getOrInsertComputed(host, () => new this.#Node(this.#replicated, this.#clock));
    node.isLagging = false;
    if (bySnapshot) node.installSnapshot();
    else node.catchUp();
  }

  #commit(command: Command): void {
    const { log } = this.#replicated;
    const timeMs = this.#clock.nowMs();
    log.push({
      origin: "1",
      incarnation: 1,
      sequence: log.length + 1,
      timeMs,
      commands: [command],
    } as Envelope);
    for (const node of this.nodes.values()) if (!node.isLagging) node.catchUp();
  }
}

function retaining(topic: string, text: string, expiresAtMs: number): PublishCommand {
  const body = { payload: Buffer.from(text), contentType: "", properties: new Uint8Array(0) };
  const messages = [{ ...body, qos: 1, retain: true, expiresAtMs }] as const;
  return {
    kind: "publish",
    topic,
    messages,
    autoCreate: true,
    idempotency: null,
    sessionNumber: 0,
    receipt: null,
  };
}
