/** A fake client of `MqttDelivery`. It decodes packets with mqtt-packet, and formats them as text for assertions. */

import { type Packet, parser } from "mqtt-packet";
import { ALL_PERMISSIONS } from "../../../../../src/base/access/permissions.ts";
import { silentLogger } from "../../../../../src/base/runtime/logger.ts";
import {
  createDeliveryContext,
  type DeliveryContext,
  type DeliveryOptions,
} from "../../../../../src/protocols/mqtt/delivery/context.ts";
import { MqttDelivery } from "../../../../../src/protocols/mqtt/delivery/delivery.ts";
import type { SubscriptionOptions } from "../../../../../src/state-machine/command.ts";
import { INFLIGHT_TABLE_SINCE } from "../../../../../src/state-machine/replay-rules.ts";
import type { Session } from "../../../../../src/state-machine/sessions/session-view.ts";
import { CountingMetrics } from "../../../../integration/mqtt/support/server.ts";
import type { TestNode } from "./node.ts";

/** Formats a packet as one line, such as `PUBLISH a m1 q1 id=1` or `PUBREL 1`, with any flags and properties appended. */
export function inWords(packet: Packet): string {
  if (packet.cmd !== "publish") {
    const reason = "reasonCode" in packet && packet.reasonCode ? ` 0x${packet.reasonCode.toString(16)}` : "";
    return `${packet.cmd.toUpperCase()} ${packet.messageId}${reason}`;
  }
  const { topic, payload, qos, messageId, dup, retain, properties = {} } = packet;
  const words = ["PUBLISH", topic, String(payload), `q${qos}`];
  if (qos > 0) words.push(`id=${messageId}`);
  if (dup) words.push("dup");
  if (retain) words.push("retain");
  for (const [name, value] of Object.entries(properties)) words.push(`${name}=${JSON.stringify(value)}`);
  return words.join(" ");
}

/** The socket of one connection. */
export class Wire {
  isOpen = true;
  backlogBytes = 0;
  writes = 0;
  readonly packets: Packet[] = [];
  readonly #parser: ReturnType<typeof parser>;

  constructor(level: 4 | 5) {
    this.#parser = parser({ protocolVersion: level });
    this.#parser.on("packet", (packet) => this.packets.push(packet));
    this.#parser.on("error", (error) => {
      throw error;
    });
  }

  retain(): void {}

  release(): void {}

  send(bytes: Uint8Array): void {
    this.writes += 1;
    // Copy the bytes, because the parser keeps slices of its input, and other clients share the same buffer.
    this.#parser.parse(Buffer.from(bytes));
  }

  /** Returns the packets received since the last call, as text. */
  take(): string[] {
    return this.packets.splice(0).map(inWords);
  }
}

/** The parts of a node's MQTT server that delivery needs. */
export class TestServer {
  readonly node: TestNode;
  readonly metrics = new CountingMetrics();
  readonly context: DeliveryContext;

  constructor(node: TestNode, packetIds?: number) {
    this.node = node;
    const { clock } = node.replicated;
    this.context = createDeliveryContext({
      broker: node,
      metrics: this.metrics,
      logger: silentLogger,
      clock,

      packetIds,
    });
  }
}

export interface ConnectOptions
  extends Partial<Pick<DeliveryOptions, "level" | "receiveMax" | "packetBytesMax" | "topicAliasMax">> {
  readonly clientId?: string;
  readonly isPersistent?: boolean;
  readonly cleanStart?: boolean;
}

/** One client connection. The constructor opens or resumes its session. */
export class Peer {
  readonly node: TestNode;
  readonly wire: Wire;
  readonly delivery: MqttDelivery;
  readonly session: { readonly number: number; readonly epoch: number };
  readonly failures: unknown[] = [];
  readonly #filters = new Map<string, SubscriptionOptions>();

  constructor(server: TestServer, options: ConnectOptions = {}) {
    const { level = 5, clientId = "c", isPersistent = true, cleanStart = false } = options;
    this.node = server.node;
    this.wire = new Wire(level);
    const opened = this.node.perform({
      kind: "open-session",
      clientId,
      cleanStart,
      expirySeconds: isPersistent ? 3600 : 0,
      will: null,
    });
    if (opened.kind !== "opened") throw new Error(JSON.stringify(opened));
    this.session = { number: opened.session, epoch: opened.epoch };
    const session = this.state;
    this.delivery = new MqttDelivery({
      access: { permissions: ALL_PERMISSIONS },
      context: server.context,
      outlet: this.wire,
      level,
      session: { ...this.session, isPersistent: session.isPersistent },
      clientId,
      receiveMax: options.receiveMax ?? 65_535,
      packetBytesMax: options.packetBytesMax ?? Number.POSITIVE_INFINITY,
      topicAliasMax: options.topicAliasMax ?? 0,
      onFailed: (error) => this.failures.push(error),
    });
    // To leave a session as the first release did, start no in-flight table until the cluster has been upgraded.
    const { exchanges } = this.delivery;
    const startInflightTable = exchanges.startInflightTable.bind(exchanges);
    exchanges.startInflightTable = () => {
      if (this.node.state.clusterVersion >= INFLIGHT_TABLE_SINCE) startInflightTable();
    };
    this.node.members.set(session.number, (items) => this.delivery.assigned(items));
    this.delivery.resume(session);
  }

  /** The fields that identify this connection in commands. */
  get speaker(): { readonly session: number; readonly epoch: number } {
    return { session: this.session.number, epoch: this.session.epoch };
  }

  get state(): Session {
    const session = this.node.state.sessions.byNumber(this.session.number);
    if (session === undefined) throw new Error("the session is gone");
    return session;
  }

  /** Subscribes as the server does, for both persistent and non-persistent sessions. */
  subscribe(...subscriptions: SubscriptionOptions[]): void {
    const own = subscriptions.filter(({ share }) => share === "");
    if (this.state.isPersistent || own.length < subscriptions.length) {
      const isPersistent = this.state.isPersistent;
      this.node.submit(
        {
          kind: "subscribe",
          ...this.speaker,
          subscriptions: isPersistent ? subscriptions : subscriptions.filter(({ share }) => share !== ""),
        },
        () => this.delivery.subscriptionsChanged(),
      );
      this.node.commit();
      if (isPersistent) return;
    }
    for (const each of own) this.#filters.set(each.filter, each);
    this.delivery.setFilters(
      this.#filters,
      own.map(({ filter }) => filter),
      own.filter((each) => each.retainHandling !== 2),
    );
  }

  unsubscribe(filter: string, share = ""): void {
    if (this.state.isPersistent || share !== "") {
      const command = { kind: "unsubscribe" as const, ...this.speaker, filters: [{ filter, share }] };
      this.node.submit(command, () => this.delivery.subscriptionsChanged());
      this.node.commit();
      return;
    }
    this.#filters.delete(filter);
    this.delivery.setFilters(this.#filters, [filter], []);
  }

  /** Runs deferred tasks so that pending packets are sent, and returns the received packets as text. */
  receive(): string[] {
    const { clock } = this.node.replicated;
    for (let turn = 0; turn < 20 && clock.hasSoon; turn += 1) clock.turn();
    return this.wire.take();
  }

  /** Sends several PUBACKs at once. */
  puback(...ids: number[]): void {
    for (const id of ids) this.delivery.exchanges.puback(id);
    this.delivery.pump();
  }

  pubrec(...ids: number[]): void {
    for (const id of ids) this.delivery.exchanges.pubrec(id, 0);
    this.delivery.pump();
  }

  pubcomp(...ids: number[]): void {
    for (const id of ids) this.delivery.exchanges.pubcomp(id);
    this.delivery.pump();
  }

  /** Simulates a DISCONNECT. */
  disconnect(): void {
    const { sentThrough } = this.delivery.close();
    this.wire.isOpen = false;
    this.node.perform({
      kind: "close-session",
      ...this.speaker,
      withWill: false,
      expirySeconds: null,
      sentThrough,
    });
  }
}
