/**
 * Clients and their node for seeded random runs. Clients remember their QoS 2 packet ids and check every packet on arrival. A lost
 * connection drops the packets in transit in both directions, and a node crash drops uncommitted commands.
 */

import type { Packet } from "mqtt-packet";
import { expect } from "vitest";
import { filterMatches } from "../../../../../src/base/topic-names/topic-name.ts";
import { PacketRefused } from "../../../../../src/protocols/mqtt/packets/refusal.ts";
import { OLDEST_SERVING_VERSION } from "../../../../../src/state-machine/cluster-version.ts";
import type { SubscriptionOptions } from "../../../../../src/state-machine/command.ts";
import type { StoredMessage } from "../../../../../src/state-machine/message.ts";
import type { SubscribeCommand } from "../../../../../src/state-machine/sessions/commands.ts";
import { seededRandom } from "../../../../support/seeded-random.ts";
import { Replicated, TestNode } from "./node.ts";
import { inWords, Peer, TestServer } from "./peer.ts";
import { REAL, scale } from "./scale.ts";
import { options } from "./session.ts";

const RETAINED = ["r/1", "r/2", "r/3", "r/4"];
/** Topics whose retained messages are replaced, deleted or left to expire. A run with low limits uses all, and others use three. */
export const REPLACED = Array.from({ length: 20 }, (_, index) => `q/${index + 1}`);
/** Subscription identifiers. They distinguish the copies of a message, so overlapping filters have different ones. */
export const OWN = [1, 2, 3];
export const identifierOf = (filter: string): number => ({ "#": 2, "+/2": 3, "q/1": 3 })[filter] ?? 1;
const SHARED = 9;
/** The payload size that exceeds some connections' Maximum Packet Size. */
const LARGE = 100;

/** Low limits on a session's unacknowledged messages, for some of the runs. `inflightMax` must not exceed `unsettledMax`. */
const NARROW = { inflightMax: 4, unsettledMax: 8 };

const NOTHING = { contentType: "", expiresAtMs: 0, properties: new Uint8Array(0) };

interface Published {
  readonly topic: string;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  /** The message need not arrive, because it expires or is too large for some connections. */
  readonly isExcused: boolean;
}

export class World {
  readonly state: Replicated;
  readonly packetIds: number;
  readonly unit: () => number;
  readonly clients: Client[];
  node: TestNode;
  server: TestServer;
  isCalm = false;
  deaths = 0;
  /** The published messages, in order of position. */
  readonly published: Published[] = [];
  /** The topics of `REPLACED` that this run uses. */
  readonly replaced: readonly string[];

  /** `isNarrow` selects the low limits in `NARROW`, with which a session cannot track all the retained messages of `REPLACED`. */
  constructor(seed: number, isNarrow: boolean) {
    this.unit = seededRandom(seed).unit;
    Object.assign(scale, REAL, isNarrow ? NARROW : {});
    this.packetIds = this.pick([3, 7, 31]);
    this.state = new Replicated(this.pick([2, OLDEST_SERVING_VERSION, OLDEST_SERVING_VERSION]));
    this.replaced = REPLACED.slice(0, isNarrow ? REPLACED.length : 3);
    this.node = this.#start();
    this.server = new TestServer(this.node, this.packetIds);
    this.clients = ["c", "d"].map((id) => new Client(this, id));
    for (const topic of [...RETAINED, ...this.replaced]) this.publish(topic, true);
    for (const client of this.clients) client.connect();
    for (const client of this.clients) {
      client.subscribe(options("s", 2, { share: "g", subscriptionId: SHARED }));
      this.node.commit();
    }
  }

  readonly below = (count: number): number => Math.floor(this.unit() * count);

  pick<Item>(items: readonly Item[]): Item {
    return items[this.below(items.length)]!;
  }

  publish(topic: string, retain = false): void {
    this.#publish(topic, retain, this.pick([0, 1, 2, 2] as const));
  }

  /** Deletes a retained message by publishing an empty payload. */
  deleteRetained(topic: string): void {
    const message = { ...NOTHING, payload: Buffer.alloc(0), qos: 0 as const, retain: true };
    const rest = { autoCreate: true, idempotency: null, sessionNumber: 0, receipt: null };
    this.node.submit({ kind: "publish", topic, messages: [message], ...rest }, () => undefined);
  }

  #publish(topic: string, retain: boolean, qos: 0 | 1 | 2): void {
    const isLarge = !retain && this.below(8) === 0;
    const expiresAtMs =
      !RETAINED.includes(topic) && this.below(8) === 0 ? this.node.nowMs() + 1 + this.below(400) : 0;
    // The payload identifies the message, because its position is not known until the commit.
    const messages = Array.from({ length: 1 + this.below(retain ? 1 : 3) }, (_, index) => ({
      ...NOTHING,
      payload: Buffer.from(`${topic}:${this.#publishes}:${index}${isLarge ? " ".repeat(LARGE) : ""}`),
      qos,
      retain,
      expiresAtMs,
    }));
    const rest = { autoCreate: true, idempotency: null, sessionNumber: 0, receipt: null };
    this.#publishes += 1;
    this.node.submit({ kind: "publish", topic, messages, ...rest }, () => undefined);
  }

  #publishes = 0;

  /** Crashes the node. A random number of its oldest pending commands still commit. */
  die(): void {
    this.deaths += 1;
    for (const client of this.clients) client.lost();
    this.node.die(this.below(this.node.pending.length + 1));
    this.node = this.#start();
    this.server = new TestServer(this.node, this.packetIds);
  }

  turn(): void {
    this.state.clock.turn();
  }

  #start(): TestNode {
    const node = new TestNode(this.state);
    node.isPrompt = false;
    node.onApplied = (command, result, head) => {
      if (command.kind === "publish" && result.kind === "published") {
        for (const { qos, retain, payload, expiresAtMs } of command.messages) {
          const isExcused = expiresAtMs > 0 || payload.length > LARGE;
          this.published.push({ topic: command.topic, qos, retain, isExcused });
          this.positions.set(Buffer.from(payload).toString(), this.published.length);
        }
      } else if (command.kind === "subscribe" || command.kind === "unsubscribe") {
        const client = this.clients.find(({ session }) => session === command.session);
        if (result.kind === "subscribed" && command.kind === "subscribe") {
          for (const each of command.subscriptions) client?.subscribed(each, head);
          client?.askedForPast(
            command,
            result.subscriptions.map(({ existed }) => existed),
            head,
          );
        } else if (result.kind === "unsubscribed" && command.kind === "unsubscribe") {
          for (const { filter } of command.filters) client?.unsubscribed(filter, head);
        }
      }
    };
    node.onDisplaced = (session, epoch) => {
      for (const client of this.clients) client.displaced(session, epoch);
    };
    return node;
  }

  /** Each message's position, by payload. */
  readonly positions = new Map<string, number>();
}

type Ack = readonly ["puback" | "pubrec" | "pubcomp", number];

/** One copy of a message that a client received. */
export interface Seen {
  readonly position: number;
  readonly kind: "live" | "retained" | "shared";
  readonly qos: number;
  readonly subscriptionId: number;
}

/** A subscription with history replay, from its SUBSCRIBE to its UNSUBSCRIBE. */
export interface PastRun {
  readonly filter: string;
  readonly after: number;
  /** The newest position at the time of its SUBSCRIBE. */
  readonly asOf: number;
  /** The subscription identifiers, one for each repeated SUBSCRIBE. */
  readonly ids: number[];
  until: number;
}

export class Client {
  readonly runs: PastRun[] = [];
  readonly id: string;
  readonly world: World;
  /** The messages delivered to the application, in order. */
  readonly seen: Seen[] = [];
  /** Each filter with the range of positions during which it was subscribed. */
  readonly spans: { filter: string; subscriptionId: number; since: number; until: number }[] = [];
  /** Positions that had not arrived when the client unsubscribed from a matching filter. They need not be delivered. */
  readonly forgone = new Set<number>();
  /** Counts, for each message position, the SUBSCRIBEs that matched the message while it was retained. */
  readonly asked = new Map<number, number>();
  /** The number of SUBSCRIBEs to the retained messages that are never replaced. */
  retainedWanted = 0;
  session = 0;
  /** Maps packet ids to the positions of QoS 2 messages that await PUBREL. The client keeps this across reconnects. */
  readonly #held = new Map<number, number>();
  /** The QoS 1 and 2 copies that have arrived on any connection. */
  readonly #arrived = new Set<string>();
  #peer: Peer | null = null;
  #receiveMax = 0;
  /** The unfinished exchanges of the current connection. */
  #open = new Map<number, number>();
  /** Acknowledgements in transit to the server. */
  #acks: Ack[] = [];
  #hasRepeated = false;
  #lastPastId = 100;

  constructor(world: World, id: string) {
    this.world = world;
    this.id = id;
  }

  get isConnected(): boolean {
    return this.#peer !== null;
  }

  /** Lists the QoS 2 messages that are still waiting for their PUBREL. */
  get unreleased(): readonly number[] {
    return [...this.#held.values()];
  }

  connect(): void {
    const { world } = this;
    this.#receiveMax = world.pick([1, 2, 5, 100]);
    this.#open = new Map();
    this.#acks = [];
    this.#hasRepeated = false;
    this.#peer = new Peer(world.server, {
      clientId: this.id,
      receiveMax: this.#receiveMax,
      topicAliasMax: world.pick([0, 0, 2]),
      packetBytesMax: world.pick([Number.POSITIVE_INFINITY, LARGE]),
    });
    this.session = this.#peer.session.number;
  }

  subscribe(...subscriptions: SubscriptionOptions[]): void {
    this.#subscribe({ subscriptions });
  }

  subscribeToPast(filters: readonly string[], qos: 1 | 2, pastAfter: number): void {
    const subscriptionId = ++this.#lastPastId;
    this.#subscribe({
      subscriptions: filters.map((filter) => options(filter, qos, { subscriptionId })),
      historyAfter: pastAfter,
    });
  }

  askedForPast(
    { subscriptions, historyAfter: after }: SubscribeCommand,
    existed: readonly boolean[],
    asOf: number,
  ): void {
    if (after === undefined) return;
    for (const [at, { filter, subscriptionId }] of subscriptions.entries()) {
      if (!existed[at]) this.runs.push({ filter, after, asOf, ids: [], until: Number.POSITIVE_INFINITY });
      this.runs.findLast((run) => run.filter === filter)!.ids.push(subscriptionId);
    }
  }

  #subscribe(asked: Pick<SubscribeCommand, "subscriptions" | "historyAfter">): void {
    const peer = this.#peer;
    if (peer === null) return;
    peer.node.submit({ kind: "subscribe", ...peer.speaker, ...asked }, () =>
      peer.delivery.subscriptionsChanged(),
    );
  }

  unsubscribe(filter: string): void {
    const peer = this.#peer;
    if (peer === null) return;
    const command = { kind: "unsubscribe" as const, ...peer.speaker, filters: [{ filter, share: "" }] };
    peer.node.submit(command, () => peer.delivery.subscriptionsChanged());
  }

  subscribed({ filter, share, subscriptionId }: SubscriptionOptions, head: number): void {
    if (share !== "") return;
    if (filter.startsWith("r/")) this.retainedWanted += 1;
    for (const { position } of this.#retainedNow(filter, head)) {
      this.asked.set(position, 1 + (this.asked.get(position) ?? 0));
    }
    this.#endSpan(filter, head);
    this.spans.push({ filter, subscriptionId, since: head, until: Number.POSITIVE_INFINITY });
  }

  /** Returns the retained messages up to position `head`. Messages after that position are delivered live. */
  #retainedNow(filter: string, head: number): readonly StoredMessage[] {
    const { machine } = this.world.state;
    const all = machine.retained.matching([filter], 0);
    return all.filter(({ position }) => position <= head);
  }

  unsubscribed(filter: string, head: number): void {
    for (const run of this.runs) if (run.filter === filter) run.until = Math.min(run.until, head);
    this.#endSpan(filter, head);
    const live = this.seen.filter(
      ({ kind, subscriptionId }) => kind === "live" && subscriptionId === identifierOf(filter),
    );
    const seen = new Set(live.map(({ position }) => position));
    for (const [index, { topic }] of this.world.published.entries()) {
      if (filterMatches(filter, topic) && !seen.has(index + 1)) this.forgone.add(index + 1);
    }
  }

  #endSpan(filter: string, head: number): void {
    const index = this.spans.findIndex((span) => span.filter === filter && span.until > head);
    if (index >= 0) this.spans[index] = { ...this.spans[index]!, until: head };
  }

  /** Handles up to `count` received packets. */
  read(count: number): void {
    for (const packet of this.#peer?.wire.packets.splice(0, count) ?? []) this.#handle(packet);
  }

  /** Delivers up to `count` acknowledgements to the server. */
  answer(count: number): void {
    const peer = this.#peer;
    if (peer === null) return;
    for (const [kind, id] of this.#acks.splice(0, count)) {
      if (kind !== "pubrec") this.#open.delete(id);
      if (!this.#isHeard(() => peer.delivery.exchanges[kind](id, 0))) return;
    }
    peer.delivery.pump();
  }

  /** Sends a PUBREC for an earlier connection's message before the server resends it, as some clients do. */
  repeatPubrec(): void {
    const peer = this.#peer;
    const id = [...this.#held.keys()].find((it) => !this.#open.has(it));
    if (id === undefined || peer === null) return;
    this.#hasRepeated = true;
    if (this.#isHeard(() => peer.delivery.exchanges.pubrec(id, 0))) peer.delivery.pump();
  }

  /**
   * Runs an acknowledgement, and returns false if the server rejects it. A duplicate PUBREC gets a second PUBREL, whose PUBCOMP
   * may arrive after the packet id has been reused. The server may then close the connection (MQTT 5.0, 4.13).
   */
  #isHeard(acknowledge: () => void): boolean {
    try {
      acknowledge();
      return true;
    } catch (error) {
      if (!(error instanceof PacketRefused && this.#hasRepeated)) throw error;
      this.disconnect();
      return false;
    }
  }

  /** Reorders the pending acknowledgements. */
  shuffle(): void {
    // The PUBREC of a packet id must stay before its PUBCOMP. Any other order is allowed.
    const [first] = this.#acks;
    if (first !== undefined && this.#acks.every(([, id], at) => at === 0 || id !== first[1])) {
      this.#acks = [...this.#acks.slice(1), first];
    }
  }

  stall(isFull: boolean): void {
    const peer = this.#peer;
    if (peer === null) return;
    peer.wire.backlogBytes = isFull ? 1_000_000 : 0;
    if (!isFull) peer.delivery.pump();
  }

  /** Simulates a DISCONNECT, or a broken connection that the server notices. */
  disconnect(): void {
    this.#peer?.disconnect();
    this.lost();
  }

  /** Simulates a silent connection loss: no more packets arrive in either direction. */
  lost(): void {
    if (this.#peer !== null) this.#peer.wire.isOpen = false;
    this.#peer = null;
  }

  displaced(session: number, epoch: number): void {
    const peer = this.#peer;
    if (peer?.session.number !== session || peer.session.epoch !== epoch) return;
    peer.delivery.close();
    this.lost();
  }

  #handle(packet: Packet): void {
    if (packet.cmd === "pubrel") {
      this.#held.delete(packet.messageId ?? 0);
      this.#acks.push(["pubcomp", packet.messageId ?? 0]);
      return;
    }
    if (packet.cmd !== "publish") throw new Error(packet.cmd);
    const { qos, retain, dup, payload } = packet;
    if (payload.length === 0) return;
    const position = this.world.positions.get(payload.toString())!;
    const subscription = [packet.properties?.subscriptionIdentifier ?? 0].flat();
    const kind = retain ? "retained" : subscription.includes(SHARED) ? "shared" : "live";
    const seen = subscription.map((subscriptionId): Seen => ({ position, kind, qos, subscriptionId }));
    if (qos === 0) {
      this.seen.push(...seen);
      return;
    }
    const id = packet.messageId ?? 0;
    const copy = `${position} ${kind} ${subscription}`;
    expect(this.#open.has(id), `${inWords(packet)}: the identifier is in use`).toBe(false);
    this.#open.set(id, position);
    expect(this.#open.size).toBeLessThanOrEqual(this.#receiveMax);
    // Only a repeated live message must have DUP. Retained messages can be requested again, and shared ones can be reassigned.
    if (kind === "live" && this.#arrived.has(copy)) expect(dup, inWords(packet)).toBe(true);
    this.#arrived.add(copy);
    if (qos === 1) {
      this.seen.push(...seen);
      this.#acks.push(["puback", id]);
      return;
    }
    const held = this.#held.get(id);
    if (held === undefined) this.seen.push(...seen);
    else expect(held, `${inWords(packet)} is taken for another message`).toBe(position);
    this.#held.set(id, position);
    this.#acks.push(["pubrec", id]);
  }
}
