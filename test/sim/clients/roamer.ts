/**
 * A simulated MQTT 5.0 or 3.1.1 client whose sessions keep ending. A session ends when it expires, when the client
 * connects with Clean Start, or when the connection closes if the session is not persistent. The client uses delayed
 * wills, subscribes and unsubscribes, and may join a shared subscription. The committed log tells it which messages it
 * must receive.
 */
import type { IConnackPacket, IPublishPacket, Packet } from "mqtt-packet";
import { SESSION_NEVER_EXPIRES } from "../../../src/state-machine/command.ts";
import { Inbox } from "../checkers/inbox.ts";
import { contentTypeOf, payloadOf } from "../checkers/ledger.ts";
import type { Stay } from "../checkers/session-book.ts";
import { keyOf } from "../checkers/share-book.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import { mayTrim, mqttFilterOf } from "../profile.ts";
import type { Chance } from "../world/chance.ts";
import { type Level, MqttConnection } from "./mqtt-client.ts";
import { Outbox } from "./outbox.ts";

const FILTERS = ["#", "keep/a", "keep/+", "temp/a", "keep/b/#"];
/** The timeout for a CONNACK. */
const PATIENCE_MS = 3_000;
/** The reason code "Disconnect with Will Message" (MQTT 5.0, 3.14.2.1). */
const WITH_WILL = 0x04;

/** A subscription change that awaits its acknowledgement. */
type Request = "subscribe" | "unsubscribe";

export class Roamer {
  readonly name: string;
  /** When set, the client stays connected, acknowledges everything and starts no new work. */
  isCalm = false;
  /** Whether the client has left permanently. */
  isRetired = false;
  readonly qos: 1 | 2;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  readonly #level: Level;
  readonly #filter: string;
  /** The name of the client's shared subscription, or "" for none. */
  readonly #share: string;
  readonly #expirySeconds: number;
  readonly #receiveMax: number;
  readonly #delayMs: number;
  readonly #outbox: Outbox;
  #connection: MqttConnection | null = null;
  /** The earlier connections that the client left open. */
  #abandoned: MqttConnection[] = [];
  #stay: Stay | null = null;
  #askedMs = 0;
  #awayUntilMs = 0;
  #wills = 0;
  #will = "";
  #request: Request | null = null;
  #isSubscribed = false;
  /** The number of the client's current session. */
  #session = 0;
  readonly #inbox: Inbox;

  /** Creates a client. `nodes` returns the processes that accept clients. `share` is the name and filter of its shared subscription. */
  constructor(
    name: string,
    setting: Setting,
    nodes: () => readonly Life[],
    share: readonly [string, string] | null,
  ) {
    this.name = name;
    this.#setting = setting;
    const chance = setting.world.chance.stream(`roamer ${name}`);
    this.#chance = chance;
    this.#nodes = nodes;
    this.#level = share === null && chance.of(0.4) ? 4 : 5;
    this.#share = share?.[0] ?? "";
    this.#filter = share?.[1] ?? mqttFilterOf(setting.profile, chance.pick(FILTERS));
    this.qos = chance.pick([1, 1, 2]);
    this.#expirySeconds = chance.pick([1, 1, 2, SESSION_NEVER_EXPIRES]);
    this.#receiveMax = chance.pick([1, 3, 20, 65_535]);
    this.#delayMs = chance.pick([0.2, 2, 10]);
    this.#outbox = new Outbox(name, setting, chance);
    const key = this.#share === "" ? null : this.#key;
    this.#inbox = new Inbox({ name, setting, level: this.#level, filter: this.#filter, qos: this.qos, key });
    this.#live();
  }

  /** Describes what the client is still waiting for, or is `null` if there is nothing. */
  get lacks(): string | null {
    if (this.isRetired) return null;
    if (this.#stay === null) return "a connection";
    if (this.#abandoned.some(({ stands }) => stands)) return "the end of an earlier connection";
    const unreleased = this.#inbox.unreleased;
    if (unreleased !== null) return `PUBREL for ${unreleased}`;
    if (this.#request !== null) return `an answer to its ${this.#request}`;
    if (this.#outbox.open !== null) return `the end of ${this.#outbox.open}`;
    if (this.#share === "") return this.#inbox.interest.lacks;
    if (!this.#isSubscribed) return "its place in the share";
    const { ledger, history } = this.#setting;
    const position = history.book.shares.lacks(this.#key, ledger);
    return position === null ? null : `position ${position} for its share`;
  }

  /** Closes the connection if it goes to this dead process. */
  lost(life: Life): void {
    if (this.#connection?.life === life) this.#connection.lost();
  }

  /** Leaves permanently, closing all connections without DISCONNECT. */
  retire(): void {
    this.isRetired = true;
    for (const connection of this.#abandoned) connection.end();
    this.#connection?.end();
    this.#ended("goes for good");
  }

  get #key(): string {
    return keyOf(this.#share, this.#filter);
  }

  #live(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.whimMs), () => {
      if (!this.isRetired) this.#act();
      this.#live();
    });
  }

  #act(): void {
    const chance = this.#chance;
    const { nowMs } = this.#setting.world;
    if (this.#connection === null) {
      if (this.isCalm || nowMs >= this.#awayUntilMs) this.#connect();
    } else if (this.#stay === null) this.#giveUpWaiting();
    else if (this.#request !== null) return;
    else if (this.isCalm) this.#beMember();
    else if (chance.of(0.1)) this.#leave();
    else if (chance.of(0.04)) this.#takeOver();
    else if (chance.of(0.09)) this.#ask(this.#isSubscribed && chance.of(0.5) ? "unsubscribe" : "subscribe");
    else if (!this.#isSubscribed && chance.of(0.3)) this.#ask("subscribe");
    else if (chance.of(0.12) && this.#connection !== null) this.#outbox.publish(this.#connection);
  }

  #beMember(): void {
    if (this.#share !== "" && !this.#isSubscribed) this.#ask("subscribe");
  }

  #connect(): void {
    const { world, history } = this.#setting;
    const lives = this.#nodes();
    if (lives.length === 0) return;
    const chance = this.#chance;
    const life = chance.pick(lives);
    this.#askedMs = world.nowMs;
    const listener = {
      packet: (packet: Packet) => {
        if (this.#connection === connection) this.#heard(connection, packet);
      },
      closed: () => {
        if (this.#connection === connection) this.#ended("is cut off");
      },
    };
    const connection = new MqttConnection(world, chance, life, this.#delayMs, listener, this.#level);
    this.#connection = connection;
    this.#wills += 1;
    const will = `${this.name}-w${this.#wills}`;
    this.#will = will;
    history.order.connects(will, connection);
    const isOld = this.#level === 4;
    const cleanStart = !this.isCalm && chance.of(0.12);
    const isPersistent = isOld ? !cleanStart : this.isCalm || !chance.of(0.1);
    const lasting = isOld ? SESSION_NEVER_EXPIRES : this.#expirySeconds;
    const expirySeconds = isPersistent ? lasting : 0;
    const delaySeconds = isOld ? 0 : chance.pick([0, 1, 1, 2]);
    history.book.asks({ clientId: this.name, will, cleanStart, expirySeconds, delaySeconds });
    this.#tell(`connects to n${life.id} with ${will}${cleanStart ? ", clean" : ""}, for ${expirySeconds} s`);
    if (isOld) world.counts["connects of 3.1.1"] += 1;
    const properties = { sessionExpiryInterval: expirySeconds, receiveMaximum: this.#receiveMax };
    const willProperties = { contentType: contentTypeOf(will), willDelayInterval: delaySeconds };
    connection.send({
      cmd: "connect",
      clientId: this.name,
      clean: cleanStart,
      keepalive: 0,
      protocolVersion: this.#level,
      ...(isOld ? {} : { properties }),
      will: {
        topic: chance.pick(["keep/a", "keep/b"]),
        payload: Buffer.from(payloadOf(will, will.length)),
        qos: chance.pick([0, 1, 1, 2] as const),
        retain: chance.of(0.2),
        ...(isOld ? {} : { properties: willProperties }),
      },
    });
  }

  #giveUpWaiting(): void {
    if (this.#setting.world.nowMs - this.#askedMs < PATIENCE_MS) return;
    this.#connection?.end();
    this.#ended("is not answered");
  }

  #ended(how: string): void {
    this.#tell(how);
    this.#connection = null;
    this.#stay = null;
  }

  #leave(): void {
    const connection = this.#connection;
    if (connection === null) return;
    const chance = this.#chance;
    const how = chance.unit();
    if (how < 0.5) {
      connection.end();
      this.#setting.world.fault("connection cut by its client");
    } else {
      const isWithWill = this.#level === 5 && how > 0.75;
      if (!isWithWill) this.#setting.history.book.saysGoodbye(this.#will);
      connection.send({ cmd: "disconnect", ...(isWithWill ? { reasonCode: WITH_WILL } : {}) });
      connection.end(true);
    }
    this.#ended(how < 0.5 ? "is gone" : "says goodbye");
    // Stay offline for about as long as the session expiry and the will delay.
    if (chance.of(0.6)) this.#awayUntilMs = this.#setting.world.nowMs + chance.between(200, 2_500);
  }

  /** Connects again, possibly to another node, while the old connection is still open. */
  #takeOver(): void {
    this.#setting.world.fault("session taken over");
    if (this.#connection !== null) {
      this.#connection.abandon();
      this.#abandoned.push(this.#connection);
    }
    this.#ended("connects a second time");
    this.#connect();
  }

  #heard(connection: MqttConnection, packet: Packet): void {
    const messageId = packet.messageId ?? 0;
    switch (packet.cmd) {
      case "connack":
        this.#connected(connection, packet);
        return;
      case "suback":
        this.#answered("subscribe", Number(packet.granted[0]));
        return;
      case "unsuback":
        this.#answered("unsubscribe", Number(packet.granted?.[0] ?? 0));
        return;
      case "publish":
        if (this.#stay !== null) this.#inbox.published(packet, this.#stay);
        this.#acknowledge(connection, packet);
        return;
      case "pubrel":
        this.#inbox.released(messageId);
        connection.send({ cmd: "pubcomp", messageId, reasonCode: 0 });
        return;
      case "puback":
      case "pubrec":
        this.#outbox.received(connection, packet.cmd, messageId, packet.reasonCode ?? 0);
        return;
      case "pubcomp":
        this.#outbox.completed(messageId, packet.reasonCode ?? 0);
        return;
      case "disconnect":
        connection.end();
        this.#ended(`is told to go: ${packet.reasonCode}`);
        return;
      default:
        this.#setting.world.fail(`${this.name} gets ${packet.cmd}`);
    }
  }

  #connected(connection: MqttConnection, packet: IConnackPacket): void {
    const { world, history, profile } = this.#setting;
    const reason = packet.reasonCode ?? packet.returnCode ?? 0;
    const isPresent = packet.sessionPresent;
    if (reason !== 0) {
      connection.end();
      this.#ended(`is refused: ${reason}`);
      this.#awayUntilMs = world.nowMs + 5 * profile.whimMs;
      return;
    }
    world.counts.connects += 1;
    const stay = history.book.stayOf(this.#will);
    this.#tell(`is connected, session ${isPresent ? "present" : "new"}`);
    if (stay === undefined) {
      world.fail(`${this.name} is let in before that is committed`);
      return;
    }
    const isTold = isPresent === stay.isPresent;
    world.check(isTold, () => `${this.name} is told that its session is ${isPresent ? "" : "not "}there`);
    if (!isPresent || this.#session !== stay.session) this.#begin(stay);
    this.#stay = stay;
    this.#inbox.interest.goesOn();
    this.#outbox.sendAgain(connection);
    if (this.#request !== null) this.#send(connection, this.#request);
    else if (!this.#isSubscribed && this.#chance.of(0.7)) this.#ask("subscribe");
  }

  /** Resets all state for a new session. */
  #begin({ session, isPersistent }: Stay): void {
    this.#session = session;
    this.#inbox.begin();
    if (!isPersistent && mayTrim(this.#setting.profile)) this.#inbox.interest.isOnItsOwn();
    this.#outbox.forget();
    this.#request = null;
    this.#isSubscribed = false;
  }

  #ask(request: Request): void {
    if (this.#connection === null) return;
    this.#request = request;
    this.#send(this.#connection, request);
  }

  #send(connection: MqttConnection, request: Request): void {
    const topic = this.#share === "" ? this.#filter : this.#key;
    const messageId = this.#outbox.nextPacketId();
    const { ledger } = this.#setting;
    if (request === "unsubscribe") {
      this.#tell(`unsubscribes ${topic}`);
      this.#inbox.interest.leaves();
      connection.send({ cmd: "unsubscribe", messageId, unsubscriptions: [topic] });
      return;
    }
    // MQTT 3.1.1 always sends retained messages on subscribing (MQTT-3.8.4-3).
    const rh = this.#level === 4 ? 0 : this.#chance.pick([0, 1, 1, 2] as const);
    this.#tell(`subscribes ${topic}, retain handling ${rh}`);
    // A non-persistent session subscribes only at its own node, which may lag, so it may start at an older position.
    const low = this.#stay?.isPersistent === true ? ledger.head : (this.#stay?.openedAt ?? 0);
    this.#inbox.interest.asks(this.#share === "" ? rh : 2, low);
    const terms = this.#level === 5 ? { rh, nl: false, rap: false } : {};
    connection.send({ cmd: "subscribe", messageId, subscriptions: [{ topic, qos: this.qos, ...terms }] });
  }

  #answered(request: Request, reason: number): void {
    const { world } = this.#setting;
    world.check(this.#request === request, () => `${this.name} is answered what it did not ask: ${request}`);
    if (reason >= 0x80) {
      // The command queue is full. The client repeats the request after reconnecting.
      this.#connection?.end();
      this.#ended(`is refused its ${request}`);
      return;
    }
    this.#tell(`has its answer to ${request}`);
    this.#request = null;
    this.#isSubscribed = request === "subscribe";
    if (request === "subscribe") {
      world.check(reason === this.qos, () => `${this.name} is granted ${reason}`);
      this.#inbox.interest.granted();
    } else {
      world.counts.unsubscribes += 1;
      this.#inbox.interest.left();
    }
  }

  /** Acknowledges after a random delay, if the connection still exists. */
  #acknowledge(connection: MqttConnection, packet: IPublishPacket): void {
    const { qos, messageId = 0 } = packet;
    const { world, profile } = this.#setting;
    if (qos === 0) return;
    const cmd = qos === 1 ? "puback" : "pubrec";
    const isSlow = !this.isCalm && this.#chance.of(this.#share === "" ? 0.15 : 0.3);
    // A worker of an ordered subscription stalls for long enough that other workers join and leave meanwhile.
    const slowMs = this.#share !== "" && profile.ordersShare ? 4 * profile.whimMs : 100;
    world.after(this.#chance.around(isSlow ? slowMs : 1), () => {
      if (this.#connection !== connection) return;
      this.#inbox.acknowledged(packet);
      connection.send({ cmd, messageId, reasonCode: 0 });
    });
  }

  #tell(what: string): void {
    this.#setting.world.tell(this.name, what);
  }
}
