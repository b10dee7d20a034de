/**
 * A simulated MQTT 5 client whose session never expires. It moves between nodes, acknowledges slowly, and sometimes
 * reconnects while its old connection is still open. It sends and receives at every QoS, and checks that the broker
 * keeps the guarantees of each.
 */
import type { IConnackPacket, IPublishPacket, Packet } from "mqtt-packet";
import { type Filters, Handler } from "../checkers/handler.ts";
import { contentTypeOf, identityOf, payloadOf } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import { mqttFilterOf } from "../profile.ts";
import type { Chance } from "../world/chance.ts";
import { MqttConnection } from "./mqtt-client.ts";
import { Outbox } from "./outbox.ts";

const FILTERS = ["#", "keep/a", "keep/+", "temp/a", "keep/b/#"];
/** The timeout for a CONNACK. */
const PATIENCE_MS = 3_000;
const NEVER_EXPIRES = 0xffff_ffff;
/** How long the client may stay offline after DISCONNECT. Its will must not be published meanwhile. */
const REST_MS = 400;

export class SessionClient {
  readonly name: string;
  /** When set, the client stays connected, acknowledges everything and starts no new work. */
  isCalm = false;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  readonly #handlers: readonly Handler[];
  readonly #receiveMax: number;
  readonly #delayMs: number;
  #connection: MqttConnection | null = null;
  #isReady = false;
  #askedMs = 0;
  /** Whether the session exists: "none" before the first CONNECT, and "perhaps" until the first CONNACK. */
  #session: "none" | "perhaps" | "there" = "none";
  /** The earlier connections that the client left open. */
  #abandoned: MqttConnection[] = [];
  /** The QoS 2 packet identifiers that await PUBREL, with their message ids (MQTT 5.0, 4.3.3). */
  readonly #incoming = new Map<number, string>();
  readonly #outbox: Outbox;
  #restsUntilMs = 0;
  /** The number of CONNECTs sent. */
  #connects = 0;
  #wills = 0;
  /** The id of the current connection's will. */
  #will: string | null = null;
  readonly #dueWills = new Set<string>();

  /** Creates a client. `nodes` returns the processes that currently accept clients. */
  constructor(name: string, setting: Setting, nodes: () => readonly Life[]) {
    this.name = name;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`client ${name}`);
    this.#nodes = nodes;
    const filters = this.#pickFilters();
    this.#handlers = this.#chance.of(0.4)
      ? [new Handler(name, setting, 0, filters)]
      : filters.map((filter, index) => new Handler(name, setting, index + 1, [filter]));
    this.#receiveMax = this.#chance.pick([1, 3, 20, 65_535]);
    this.#delayMs = this.#chance.pick([0.2, 2, 10]);
    this.#outbox = new Outbox(name, setting, this.#chance);
    this.#live();
  }

  /** Describes what the client is still waiting for, or is `null` if there is nothing. */
  get lacks(): string | null {
    if (!this.#isReady) return "a connection";
    for (const { lacks } of this.#handlers) if (lacks !== null) return lacks;
    for (const id of this.#incoming.values()) return `PUBREL for ${id}`;
    if (this.#abandoned.some(({ stands }) => stands)) return "the end of an earlier connection";
    if (this.#outbox.open !== null) return `the end of ${this.#outbox.open}`;
    const { ledger } = this.#setting;
    for (const id of this.#dueWills) if (ledger.find(id) === undefined) return `its will ${id}`;
    return null;
  }

  /** Closes the connection if it goes to this dead process. */
  lost(life: Life): void {
    if (this.#connection?.life === life) this.#connection.lost();
  }

  #live(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.whimMs), () => {
      this.#act();
      this.#live();
    });
  }

  #act(): void {
    const chance = this.#chance;
    if (this.#setting.world.nowMs < this.#restsUntilMs) return;
    if (this.#connection === null) this.#connect();
    else if (!this.#isReady) this.#giveUpWaiting();
    else if (this.isCalm) return;
    else if (chance.of(0.08)) this.#leave();
    else if (chance.of(0.04)) this.#takeOver();
    else if (chance.of(0.3)) this.#outbox.publish(this.#connection);
  }

  #connect(): void {
    const { world } = this.#setting;
    const lives = this.#nodes();
    if (lives.length === 0) return;
    const life = this.#chance.pick(lives);
    this.#tell(`connects to n${life.id}`);
    this.#isReady = false;
    this.#askedMs = world.nowMs;
    const connection = new MqttConnection(world, this.#chance, life, this.#delayMs, {
      packet: (packet) => {
        if (this.#connection === connection) this.#heard(connection, packet);
      },
      closed: () => {
        if (this.#connection === connection) this.#ended("is cut off", true);
      },
    });
    this.#connection = connection;
    this.#will = this.#nextWill();
    this.#setting.history.order.connects(this.#will, connection);
    this.#connects += 1;
    connection.send({
      cmd: "connect",
      clientId: this.name,
      clean: false,
      keepalive: 0,
      protocolVersion: 5,
      properties: { sessionExpiryInterval: NEVER_EXPIRES, receiveMaximum: this.#receiveMax },
      will: {
        topic: this.#chance.pick(["keep/a", "keep/b"]),
        payload: Buffer.from(payloadOf(this.#will, this.#will.length)),
        qos: this.#chance.pick([0, 1, 1, 2] as const),
        retain: this.#chance.of(0.2),
        properties: { contentType: contentTypeOf(this.#will) },
      },
    });
    if (this.#session === "none") this.#session = "perhaps";
  }

  #nextWill(): string {
    this.#wills += 1;
    return `${this.name}-w${this.#wills}`;
  }

  #giveUpWaiting(): void {
    if (this.#setting.world.nowMs - this.#askedMs < PATIENCE_MS) return;
    this.#connection?.end();
    this.#ended("is not answered", false);
  }

  /** Records the end of the connection. `isWillDue` is true if an established connection ended without DISCONNECT. */
  #ended(how: string, isWillDue: boolean): void {
    this.#tell(how);
    if (isWillDue && this.#isReady && this.#will !== null) this.#dueWills.add(this.#will);
    this.#connection = null;
    this.#isReady = false;
    for (const { order } of this.#handlers) order.ends();
  }

  #leave(): void {
    const connection = this.#connection;
    if (connection === null) return;
    if (this.#chance.of(0.5)) {
      connection.end();
      this.#setting.world.fault("connection cut by its client");
      this.#ended("is gone", true);
    } else {
      connection.send({ cmd: "disconnect", reasonCode: 0 });
      connection.end(true);
      this.#ended("says goodbye", false);
      if (this.#chance.of(0.5)) this.#rest(connection.life, this.#will);
    }
  }

  /** Stays offline after a DISCONNECT, and checks that the will is not published. Only a single node is checked, as a cluster may lose a node. */
  #rest(life: Life, will: string | null): void {
    const { world, ledger } = this.#setting;
    this.#restsUntilMs = world.nowMs + REST_MS;
    // A pending request may be refused and close the connection before the DISCONNECT is read.
    const mayBeCutOff = !this.#outbox.isEmpty || this.#asking !== undefined || !life.isServing;
    if (will === null || !life.isAlone || mayBeCutOff) return;
    // A stopping node publishes the wills of clients whose DISCONNECT it has not read.
    const isUnsaid = (): boolean => !life.isServing || ledger.find(will) === undefined;
    world.after(
      REST_MS,
      () => world.check(isUnsaid(), () => `${will} is published after a goodbye`),
      life.scope,
    );
  }

  /** Connects again, possibly to another node, while the old connection is still open. */
  #takeOver(): void {
    this.#setting.world.fault("session taken over");
    if (this.#connection !== null) {
      this.#connection.abandon();
      this.#abandoned = [...this.#abandoned.filter(({ stands }) => stands), this.#connection];
    }
    this.#ended("connects a second time", true);
    this.#connect();
  }

  #heard(connection: MqttConnection, packet: Packet): void {
    switch (packet.cmd) {
      case "connack":
        this.#connected(connection, packet);
        return;
      case "suback":
        this.#subscribed(connection, packet.granted);
        return;
      case "publish":
        this.#published(connection, packet);
        return;
      case "pubrel":
        this.#incoming.delete(packet.messageId ?? 0);
        connection.send({ cmd: "pubcomp", messageId: packet.messageId ?? 0 });
        return;
      case "puback":
      case "pubrec":
        this.#outbox.received(connection, packet.cmd, packet.messageId ?? 0, packet.reasonCode ?? 0);
        return;
      case "pubcomp":
        this.#outbox.completed(packet.messageId ?? 0, packet.reasonCode ?? 0);
        return;
      case "disconnect":
        connection.end();
        this.#ended(`is told to go: ${packet.reasonCode}`, true);
        return;
      default:
        this.#setting.world.fail(`${this.name} gets ${packet.cmd}`);
    }
  }

  #connected(connection: MqttConnection, packet: IConnackPacket): void {
    const { world } = this.#setting;
    if (packet.reasonCode !== 0) {
      connection.end();
      this.#ended(`is refused: ${packet.reasonCode}`, false);
      return;
    }
    const isPresent = packet.sessionPresent;
    this.#tell(`is connected, session ${isPresent ? "present" : "new"}`);
    world.counts.connects += 1;
    world.check(isPresent || this.#session !== "there", () => `${this.name} finds its session gone`);
    world.check(!isPresent || this.#connects > 1, () => `${this.name} finds a session that it never had`);
    this.#session = "there";
    this.#isReady = true;
    this.#outbox.sendAgain(connection);
    for (const { order, dueAbove } of this.#handlers) order.begins(dueAbove !== null);
    this.#subscribe(connection);
  }

  /** The checker (`Handler`) of the first subscription that has no SUBACK yet. The client requests that subscription next. */
  get #asking(): Handler | undefined {
    return this.#handlers.find(({ dueAbove }) => dueAbove === null);
  }

  #subscribe(connection: MqttConnection): void {
    const handler = this.#asking;
    if (handler === undefined) return;
    const { filters, subscriptionId } = handler;
    handler.maybeAbove ??= this.#setting.ledger.head;
    connection.send({
      cmd: "subscribe",
      messageId: this.#outbox.nextPacketId(),
      properties: subscriptionId === 0 ? {} : { subscriptionIdentifier: subscriptionId },
      subscriptions: filters.map(({ filter, qos }) => ({ topic: filter, qos, rh: 2 })),
    });
  }

  #subscribed(connection: MqttConnection, granted: readonly unknown[]): void {
    const handler = this.#asking!;
    const { world, ledger } = this.#setting;
    if (granted.some((reason) => Number(reason) >= 0x80)) {
      // The command queue is full. The client subscribes again after reconnecting.
      this.#connection?.end();
      this.#ended("is refused its subscription", true);
      return;
    }
    const asked = handler.filters.map(({ qos }) => qos);
    world.check(String(granted) === String(asked), () => `${this.name} is granted ${granted} for ${asked}`);
    handler.dueAbove = ledger.head;
    const filters = handler.filters.map(({ filter, qos }) => `${filter} at QoS ${qos}`);
    this.#tell(`has subscribed to ${filters.join(" and ")}, above ${handler.dueAbove}`);
    this.#subscribe(connection);
  }

  /** Picks one filter, or two that may overlap. */
  #pickFilters(): Filters {
    const chance = this.#chance;
    const filters = FILTERS.map((filter) => mqttFilterOf(this.#setting.profile, filter));
    const first = { filter: chance.pick(filters), qos: chance.pick([1, 2] as const) };
    if (chance.of(0.6)) return [first];
    const others = filters.filter((filter) => filter !== first.filter);
    return [first, { filter: chance.pick(others), qos: chance.pick([1, 2] as const) }];
  }

  #published(connection: MqttConnection, packet: IPublishPacket): void {
    const { world, ledger } = this.#setting;
    const { qos, dup } = packet;
    const messageId = packet.messageId ?? 0;
    const contentType = String(packet.properties?.contentType ?? "");
    const id = identityOf({ contentType, payload: Buffer.from(packet.payload) });
    const fact = ledger.find(id);
    if (fact === undefined) {
      world.fail(`${this.name} gets ${id}, which nobody has seen`);
      return;
    }
    this.#tell(`gets ${id} at ${fact.position}, QoS ${qos}${dup ? " again" : ""} as ${messageId}`);
    world.counts.deliveries += 1;
    const ids = [packet.properties?.subscriptionIdentifier ?? 0].flat();
    const handlers = this.#handlers.filter(({ subscriptionId }) => ids.includes(subscriptionId));
    const most = Math.max(0, ...handlers.map((handler) => handler.qosFor(packet.topic)));
    if (qos > 0 && (fact.position - messageId) % this.#setting.profile.packetIds !== 0)
      world.counts["underived identifiers"] += 1;
    const bytes = payloadOf(id, fact.bytes);
    const isIt = fact.topic === packet.topic && Buffer.compare(bytes, Buffer.from(packet.payload)) === 0;
    world.check(isIt, () => `${this.name} gets something else as ${id}`);
    world.check(most > 0, () => `${this.name} gets ${packet.topic} unasked`);
    world.check(qos === Math.min(fact.qos, most), () => `${this.name} gets ${id} at QoS ${qos}`);
    for (const { order } of handlers) order.took(fact, qos, dup);
    const present = this.#incoming.get(messageId);
    if (qos === 2 && present !== undefined) {
      world.check(
        present === id,
        () => `${this.name} gets ${id} as ${messageId}, which stands for ${present}`,
      );
    } else for (const handler of handlers) handler.took(fact, qos, dup);
    if (qos === 2) this.#incoming.set(messageId, id);
    if (qos === 0) return;
    this.#acknowledge(connection, () => {
      for (const { order } of handlers) order.acknowledges(fact.position);
      connection.send({ cmd: qos === 1 ? "puback" : "pubrec", messageId, reasonCode: 0 });
    });
  }

  /** Acknowledges after a random delay, if the connection still exists. Some messages stay unacknowledged for much of the run. */
  #acknowledge(connection: MqttConnection, acknowledge: () => void): void {
    const { world, profile } = this.#setting;
    const isSlow = !this.isCalm && this.#chance.of(0.1);
    const slowMs =
      isSlow && this.#chance.of(0.2) ? Math.min(profile.hostileMs / 3, profile.hostileMs - world.nowMs) : 0;
    world.after(Math.max(slowMs, this.#chance.around(isSlow ? 100 : 1)), () => {
      if (this.#connection === connection) acknowledge();
    });
  }

  #tell(what: string): void {
    this.#setting.world.tell(this.name, what);
  }
}
