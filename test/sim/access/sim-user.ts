/**
 * A simulated MQTT 5 client that logs in, subscribes and publishes while its user's permissions change. `AccessBook`
 * checks that it sends and receives only what is allowed.
 *
 * The topic `ALWAYS` stays readable, so this class can also check delivery. A persistent session must get that topic's
 * messages in order, and exactly once at QoS 2. A shared subscription must lose no message when one of its clients
 * loses a permission.
 */
import type { IConnackPacket, IPublishPacket, Packet } from "mqtt-packet";
import { NO_PROPERTIES } from "../../../src/state-machine/command.ts";
import { Handler } from "../checkers/handler.ts";
import { contentTypeOf, identityOf } from "../checkers/ledger.ts";
import { MqttConnection } from "../clients/mqtt-client.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import { mqttFilterOf } from "../profile.ts";
import type { Chance } from "../world/chance.ts";
import { simLogin } from "./sim-logins.ts";

/** Every user may read and write this topic, unless blocked. */
export const ALWAYS = "keep/a";
/** The permissions for this topic are granted and revoked, except for the user "steady". */
export const PASSING = "keep/b";
const SHARE = `$share/users/${PASSING}`;

interface Role {
  readonly name: string;
  readonly isPersistent: boolean;
  readonly filters: readonly string[];
  readonly qos: 1 | 2;
  /** Whether the client never disconnects by itself, so that it is still there when its node returns from a partition. */
  readonly stays?: true;
}

export const ROLES: readonly Role[] = [
  { name: "clean", isPersistent: false, filters: ["#"], qos: 1 },
  { name: "screen1", isPersistent: false, filters: ["#"], qos: 1, stays: true },
  { name: "screen2", isPersistent: false, filters: ["keep/+"], qos: 1, stays: true },
  { name: "wide", isPersistent: true, filters: ["#"], qos: 2 },
  { name: "exact", isPersistent: true, filters: [ALWAYS, PASSING], qos: 2 },
  { name: "sharer", isPersistent: true, filters: [SHARE], qos: 1 },
  { name: "steady", isPersistent: true, filters: [SHARE], qos: 1 },
  { name: "guest", isPersistent: true, filters: ["#"], qos: 2 },
  { name: "guestsharer", isPersistent: true, filters: [SHARE], qos: 1 },
];

const PATIENCE_MS = 3_000;
const NEVER_EXPIRES = 0xffff_ffff;
const NOT_AUTHORIZED = 0x87;

export class SimUser {
  readonly name: string;
  /** When set, the client stays connected and acknowledges at once. */
  isCalm = false;
  readonly #role: Role;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  /** Tracks and checks the messages that the client receives on the topic `ALWAYS`. */
  readonly #handler: Handler;
  /** QoS 2 packet identifiers that wait for PUBREL, with their messages. */
  readonly #incoming = new Map<number, string>();
  #connection: MqttConnection | null = null;
  #isReady = false;
  #askedMs = 0;
  #connects = 0;
  #sent = 0;

  constructor(role: Role, setting: Setting, nodes: () => readonly Life[]) {
    this.name = role.name;
    this.#role = role;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`user ${role.name}`);
    this.#nodes = nodes;
    this.#handler = new Handler(role.name, setting, 0, [{ filter: ALWAYS, qos: role.qos }]);
    this.#live();
  }

  /** Describes what the client is still waiting for, or is `null` if there is nothing. */
  get lacks(): string | null {
    const { ledger, history } = this.#setting;
    if (!this.#isReady) return "a connection";
    for (const id of this.#incoming.values()) return `PUBREL for ${id}`;
    if (this.#role.qos === 2) return this.#handler.lacks;
    if (this.name !== "steady") return null;
    if (this.#handler.dueAbove === null) return "its subscription";
    const missing = ledger.facts
      .slice(this.#handler.dueAbove)
      .filter((fact) => fact.topic === PASSING && fact.qos > 0 && !ledger.mayStayAway(fact))
      .find(({ position }) => !history.book.access.shared.has(position));
    return missing === undefined ? null : `position ${missing.position} of its share`;
  }

  /** Closes the connection if it goes to this dead process. */
  lost(life: Life): void {
    if (this.#connection?.life === life) this.#connection.lost();
  }

  /** The id of the current connection's will, which identifies the connection in the log. */
  get #will(): string {
    return `${this.name}-w${this.#connects}`;
  }

  #live(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.whimMs), () => {
      if (this.#connection === null) this.#connect();
      else if (!this.#isReady && world.nowMs - this.#askedMs > PATIENCE_MS) this.#end("is not answered");
      else if (!this.isCalm && !this.#role.stays && this.#chance.of(0.05)) this.#end("is gone");
      else if (!this.isCalm && this.#isReady && this.#chance.of(0.2)) this.#publish(this.#connection);
      this.#live();
    });
  }

  /** Publishes over MQTT, or directly as the HTTP server does. The node's access rules may be outdated. */
  #publish(connection: MqttConnection): void {
    this.#sent += 1;
    const id = `${this.name}-u${this.#sent}`;
    const [payload, contentType] = [Buffer.from(id), contentTypeOf(id)];
    if (this.#chance.of(0.5)) {
      const flags = { qos: 0, dup: false, retain: false } as const;
      connection.send({ cmd: "publish", topic: PASSING, payload, ...flags, properties: { contentType } });
      return;
    }
    const { access } = connection.life.broker.state;
    const identity = simLogin(this.name, this.#will, access.revision);
    if (!access.permissionsOf(identity, "").mayWrite(PASSING)) return;
    const message = {
      payload,
      contentType,
      qos: 1,
      retain: false,
      expiresAtMs: 0,
      properties: NO_PROPERTIES,
    } as const;
    const publish = { topic: PASSING, messages: [message], autoCreate: true, idempotency: null };
    connection.life.submit(
      { kind: "publish", ...publish, sessionNumber: 0, receipt: null },
      () => undefined,
      identity,
    );
  }

  #connect(): void {
    const { world } = this.#setting;
    const chance = this.#chance;
    const lives = this.#nodes();
    if (lives.length === 0) return;
    const life = chance.pick(lives);
    this.#connects += 1;
    this.#askedMs = world.nowMs;
    this.#setting.history.book.access.connects(this.name, this.#will);
    world.tell(this.name, `connects to n${life.id} with ${this.#will}`);
    this.#connection = new MqttConnection(world, chance, life, chance.pick([0.2, 2, 10]), {
      packet: (packet) => this.#heard(packet),
      closed: () => this.#end("is cut off"),
    });
    this.#connection.send({
      cmd: "connect",
      protocolVersion: 5,
      clientId: this.name,
      username: this.name,
      password: Buffer.from(this.#will),
      clean: !this.#role.isPersistent,
      keepalive: 0,
      properties: {
        sessionExpiryInterval: this.#role.isPersistent ? NEVER_EXPIRES : 0,
        receiveMaximum: chance.pick([2, 20]),
      },
      will: {
        topic: this.name === "steady" ? ALWAYS : chance.pick([ALWAYS, PASSING]),
        payload: Buffer.from(this.#will),
        qos: 1,
        properties: { contentType: contentTypeOf(this.#will), willDelayInterval: chance.pick([0, 0, 1]) },
      },
    });
  }

  #end(how: string): void {
    this.#setting.world.tell(this.name, how);
    this.#connection?.end();
    this.#connection = null;
    this.#isReady = false;
  }

  #heard(packet: Packet): void {
    const { messageId = 0 } = packet;
    if (packet.cmd === "connack") this.#connected(packet);
    else if (packet.cmd === "suback") this.#subscribed(Number(packet.granted[0]));
    else if (packet.cmd === "publish") this.#published(packet);
    else if (packet.cmd === "disconnect") this.#refused(packet.reasonCode);
    else if (packet.cmd === "pubrel") {
      this.#incoming.delete(messageId);
      this.#connection?.send({ cmd: "pubcomp", messageId });
    } else this.#setting.world.fail(`${this.name} gets ${packet.cmd}`);
  }

  #refused(reason: number | undefined): void {
    const isUnjust = this.name === "steady" && reason === NOT_AUTHORIZED;
    this.#setting.world.check(!isUnjust, () => "steady is not authorized, and has lost no right");
    this.#end(`is refused: ${reason}`);
  }

  #connected({ reasonCode, sessionPresent }: IConnackPacket): void {
    if (reasonCode !== 0) {
      this.#refused(reasonCode);
      return;
    }
    const { world, ledger } = this.#setting;
    const { isPersistent, filters, qos } = this.#role;
    const isSubscribed = isPersistent && this.#handler.dueAbove !== null;
    world.tell(this.name, "is connected");
    world.counts.connects += 1;
    world.check(sessionPresent || !isSubscribed, () => `${this.name} finds its session gone`);
    this.#isReady = isSubscribed && this.#chance.of(0.6);
    if (this.#isReady) return;
    this.#handler.maybeAbove ??= ledger.head;
    this.#connection?.send({
      cmd: "subscribe",
      messageId: 1,
      subscriptions: filters.map((filter) => ({ topic: mqttFilterOf(this.#setting.profile, filter), qos })),
    });
  }

  #subscribed(reason: number): void {
    this.#setting.world.tell(this.name, `has subscribed: ${reason}`);
    this.#isReady = true;
    if (reason < 0x80) this.#handler.dueAbove ??= this.#setting.ledger.head;
    else if (!this.name.endsWith("sharer")) this.#refused(reason);
  }

  #published({ qos, dup, retain, payload, properties, messageId = 0 }: IPublishPacket): void {
    const { world, ledger, history, profile } = this.#setting;
    const id = identityOf({ contentType: properties?.contentType ?? "", payload: Buffer.from(payload) });
    const fact = ledger.find(id);
    if (fact === undefined) {
      world.fail(`${this.name} gets ${id}, which is not in the stream`);
      return;
    }
    const how = `QoS ${qos}${dup ? " again" : ""}${retain ? ", retained" : ""} as ${messageId}`;
    world.tell(this.name, `gets ${id} of ${fact.topic} at ${fact.position}, ${how}`);
    world.counts.deliveries += 1;
    if (fact.topic !== ALWAYS && this.name !== "steady") world.counts["read by passing rights"] += 1;
    history.book.access.received(this.#will, fact);
    if (this.#role.filters.includes(SHARE)) history.book.access.shared.add(fact.position);
    const present = qos === 2 ? this.#incoming.get(messageId) : undefined;
    if (present !== undefined) {
      world.check(
        present === id,
        () => `${this.name} gets ${id} as ${messageId}, which stands for ${present}`,
      );
    } else if (this.#role.qos === 2 && fact.topic === ALWAYS && !retain) this.#handler.took(fact, qos, dup);
    if (qos === 2) this.#incoming.set(messageId, id);
    if (qos === 0) return;
    const connection = this.#connection;
    const isSlow = !this.isCalm && this.#chance.of(0.2);
    world.after(this.#chance.around(isSlow ? 3 * profile.whimMs : 1), () =>
      connection?.send({ cmd: qos === 1 ? "puback" : "pubrec", messageId, reasonCode: 0 }),
    );
  }
}
