/**
 * An MQTT client that follows the standard strictly, and reports the server's protocol errors. Each `StrictClient` is
 * one connection. The session state is in a `ClientStore`, which can be passed on to the next connection.
 */
import { connect, type Socket } from "node:net";
import {
  generate,
  type IConnackPacket,
  type IPublishPacket,
  type ISubackPacket,
  type Packet,
  parser,
  type QoS,
} from "mqtt-packet";
import type { Account } from "../../lib/accounts.ts";
import type { Address } from "../../lib/server.ts";

/** An outgoing publish that is in flight. */
export interface Outbound {
  readonly packetId: number;
  readonly topic: string;
  readonly payload: string;
  readonly qos: 1 | 2;
  readonly retain: boolean;
  /** Whether PUBREC has arrived. If so, the client resends PUBREL instead of PUBLISH. */
  isReceived: boolean;
}

export const PACKET_IDS = 65_535;

/**
 * The client's session state, which outlives a connection (MQTT-4.1.0-1): its unfinished publishes, and the identifiers of
 * received QoS 2 messages that the server has not released. Exactly-once delivery depends on it.
 */
export class ClientStore {
  /** Identifiers of QoS 2 messages received and not yet released. */
  readonly inbound = new Set<number>();
  readonly #outbound = new Map<number, Outbound>();
  #lastId = 0;

  /** The unfinished publishes, in the order in which they were first sent. */
  get outbound(): readonly Outbound[] {
    return [...this.#outbound.values()];
  }

  get outboundCount(): number {
    return this.#outbound.size;
  }

  /** Stores a new publish under an unused packet identifier. */
  begin(topic: string, payload: string, qos: 1 | 2, retain = false): Outbound {
    do this.#lastId = (this.#lastId % PACKET_IDS) + 1;
    while (this.#outbound.has(this.#lastId));
    const outbound = { packetId: this.#lastId, topic, payload, qos, retain, isReceived: false };
    this.#outbound.set(outbound.packetId, outbound);
    return outbound;
  }

  underWay(packetId: number): Outbound | undefined {
    return this.#outbound.get(packetId);
  }

  end(packetId: number): void {
    this.#outbound.delete(packetId);
  }
}

/** 4 is MQTT 3.1.1, 5 is MQTT 5.0. */
export type Level = 4 | 5;

export interface Will {
  readonly topic: string;
  readonly payload: string;
  readonly qos: QoS;
  readonly properties?: { readonly willDelayInterval: number };
}

export interface ClientOptions {
  readonly clientId: string;
  readonly level: Level;
  /** Discards an earlier session on the server. */
  readonly clean: boolean;
  /** Whether the session outlives the connection. */
  readonly kept: boolean;
  /** The Session Expiry Interval of a persistent MQTT 5.0 session. The default is an hour. */
  readonly expirySeconds?: number;
  readonly will?: Will | undefined;
  readonly login?: Account | undefined;
  /** The user properties of the CONNECT packet, in MQTT 5.0. */
  readonly userProperties?: Record<string, string>;
  /** The client's Receive Maximum, in MQTT 5.0. */
  readonly receiveMax?: number;
  /** How long the client waits for its CONNACK. */
  readonly connectTimeoutMs?: number;
  /** The delay between a message and its acknowledgement. With 0, it is acknowledged at once. */
  readonly ackDelayMs?: (() => number) | undefined;
}

export interface ClientEvents {
  /** Called for each message. A QoS 2 message is passed on only once, however often it is resent. */
  readonly onMessage?: (payload: string, packet: IPublishPacket) => void;
  /** Called when a publish is acknowledged, or is refused with an MQTT 5.0 reason code. */
  readonly onDone?: (publish: Outbound, reason: number) => void;
  /** Called when the server violates the protocol. */
  readonly onComplaint?: (what: string) => void;
  /** Called when the connection has closed. No other callback follows. */
  readonly onClose?: () => void;
}

const CONNECT_TIMEOUT_MS = 10_000;
const SESSION_SECONDS = 3_600;
const REFUSED_FROM = 0x80;

export class StrictClient {
  readonly #options: ClientOptions;
  readonly #store: ClientStore;
  readonly #events: ClientEvents;
  readonly #socket: Socket;
  readonly #subscribing = new Map<number, (granted: readonly number[]) => void>();
  #isOpen = false;
  #lastSubscribeId = 0;
  #connack: (packet: IConnackPacket) => void = () => undefined;

  private constructor(socket: Socket, options: ClientOptions, store: ClientStore, events: ClientEvents) {
    this.#socket = socket;
    this.#options = options;
    this.#store = store;
    this.#events = events;
    const packets = parser({ protocolVersion: options.level });
    packets.on("packet", (packet) => this.#take(packet));
    packets.on("error", (error) => {
      this.#complain(`sent bytes that are no packet: ${error.message}`);
      socket.destroy();
    });
    // Combine the responses to all packets of a read into one write. Otherwise this client would be too slow to keep a node busy.
    socket.on("data", (bytes: Buffer) => {
      socket.cork();
      packets.parse(bytes);
      socket.uncork();
    });
  }

  /**
   * Connects, and resends the store's unfinished publishes. Resolves with the client and whether the server knew the session; rejects
   * when it refuses or does not answer.
   */
  static open(
    { host, port }: Address,
    options: ClientOptions,
    store: ClientStore,
    events: ClientEvents = {},
  ): Promise<{ readonly client: StrictClient; readonly sessionPresent: boolean }> {
    return new Promise((resolve, reject) => {
      const socket = connect({ host, port, noDelay: true });
      const client = new StrictClient(socket, options, store, events);
      const timer = setTimeout(
        () => socket.destroy(new Error("no CONNACK")),
        options.connectTimeoutMs ?? CONNECT_TIMEOUT_MS,
      );
      socket.once("error", reject);
      socket.once("close", () => {
        clearTimeout(timer);
        if (client.#isOpen) events.onClose?.();
        else reject(new Error("closed before CONNACK"));
        client.#isOpen = false;
      });
      client.#connack = ({ returnCode = 0, reasonCode = returnCode, sessionPresent }) => {
        clearTimeout(timer);
        if (reasonCode !== 0) {
          socket.destroy(new Error(`CONNACK refused with ${reasonCode}`));
          return;
        }
        client.#isOpen = true;
        client.#resume(sessionPresent);
        resolve({ client, sessionPresent });
      };
      client.#send(client.#connectPacket());
    });
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  #connectPacket(): Packet {
    const {
      level,
      clientId,
      clean,
      kept,
      will,
      login,
      userProperties,
      receiveMax,
      expirySeconds = SESSION_SECONDS,
    } = this.#options;
    const properties = {
      ...(receiveMax && { receiveMaximum: receiveMax }),
      ...(kept && { sessionExpiryInterval: expirySeconds }),
      ...(userProperties && { userProperties }),
    };
    return {
      ...{ cmd: "connect", protocolId: "MQTT", protocolVersion: level, clientId, keepalive: 0 },
      // MQTT 3.1.1 has one flag for both: a session that is not persistent always starts clean.
      clean: level === 5 ? clean : !kept,
      ...(level === 5 ? { properties } : {}),
      ...(login === undefined ? {} : { username: login.name, password: Buffer.from(login.password) }),
      ...(will === undefined ? {} : { will: { ...will, payload: Buffer.from(will.payload), retain: false } }),
    };
  }

  /** Resends all unfinished publishes and PUBRELs in their original order (MQTT-4.4.0-1). */
  #resume(sessionPresent: boolean): void {
    if (!sessionPresent) {
      this.#store.inbound.clear();
      // The server has no session, so every publish starts again with PUBLISH, even after a PUBREC.
      for (const outbound of this.#store.outbound) outbound.isReceived = false;
    }
    for (const outbound of this.#store.outbound) {
      if (outbound.isReceived) this.#send({ cmd: "pubrel", messageId: outbound.packetId });
      else this.#sendPublish(outbound, sessionPresent);
    }
  }

  /** Publishes at QoS 1 or 2. `onDone` is called when the exchange ends, on this connection or a later one. */
  publish(topic: string, payload: string, qos: 1 | 2, retain = false): Outbound {
    const outbound = this.#store.begin(topic, payload, qos, retain);
    if (this.#isOpen) this.#sendPublish(outbound, false);
    return outbound;
  }

  /** Publishes at QoS 0. */
  publishLoose(topic: string, payload: string): void {
    this.#send({ cmd: "publish", topic, payload, qos: 0, dup: false, retain: false });
  }

  #sendPublish({ packetId, topic, payload, qos, retain }: Outbound, dup: boolean): void {
    this.#send({ cmd: "publish", messageId: packetId, topic, payload, qos, dup, retain });
  }

  /** Resolves with the granted QoS of each filter. */
  subscribe(
    filters: readonly string[],
    qos: QoS,
    userProperties?: Record<string, string>,
  ): Promise<readonly number[]> {
    this.#lastSubscribeId += 1;
    const messageId = this.#lastSubscribeId;
    return new Promise((resolve) => {
      this.#subscribing.set(messageId, resolve);
      const subscriptions = filters.map((topic) => ({ topic, qos }));
      this.#send({
        cmd: "subscribe",
        messageId,
        subscriptions,
        ...(userProperties && { properties: { userProperties } }),
      });
    });
  }

  unsubscribe(filters: readonly string[]): void {
    this.#lastSubscribeId += 1;
    this.#send({ cmd: "unsubscribe", messageId: this.#lastSubscribeId, unsubscriptions: [...filters] });
  }

  /** Sends DISCONNECT, which discards the will, and closes the connection. */
  disconnect(): void {
    this.#send({ cmd: "disconnect" });
    this.#socket.destroySoon();
  }

  /** Stops or resumes reading the socket. */
  stall(isStalled: boolean): void {
    if (isStalled) this.#socket.pause();
    else this.#socket.resume();
  }

  /** Closes the socket without a DISCONNECT. */
  breakOff(): void {
    this.#socket.destroy();
  }

  #send(packet: Packet): void {
    if (this.#socket.writable) this.#socket.write(generate(packet, { protocolVersion: this.#options.level }));
  }

  #complain(what: string): void {
    this.#events.onComplaint?.(what);
  }

  #take(packet: Packet): void {
    switch (packet.cmd) {
      case "connack":
        this.#connack(packet);
        return;
      case "publish":
        this.#takePublish(packet);
        return;
      case "puback":
      case "pubrec":
      case "pubcomp":
        this.#takeAnswer(packet.cmd, packet.messageId ?? 0, packet.reasonCode ?? 0);
        return;
      case "pubrel":
        this.#store.inbound.delete(packet.messageId ?? 0);
        this.#acknowledge({ cmd: "pubcomp", messageId: packet.messageId ?? 0 });
        return;
      case "suback":
        this.#takeSuback(packet);
        return;
      case "unsuback":
      case "disconnect":
      case "pingresp":
        return;
      default:
        this.#complain(`sent ${packet.cmd}, which no server sends`);
    }
  }

  #takePublish(packet: IPublishPacket): void {
    const { qos, messageId = 0, payload, dup } = packet;
    if (qos === 2) {
      if (this.#store.inbound.has(messageId)) {
        // A packet identifier is in use until PUBCOMP (MQTT-2.2.1-4), so it may come again only in a resent PUBLISH, which has DUP set.
        if (!dup) this.#complain(`used identifier ${messageId} again before its exchange was over`);
      } else {
        this.#store.inbound.add(messageId);
        this.#events.onMessage?.(payload.toString(), packet);
      }
      this.#acknowledge({ cmd: "pubrec", messageId });
      return;
    }
    this.#events.onMessage?.(payload.toString(), packet);
    if (qos === 1) this.#acknowledge({ cmd: "puback", messageId });
  }

  #acknowledge(packet: Packet): void {
    const delayMs = this.#options.ackDelayMs?.() ?? 0;
    if (delayMs > 0) setTimeout(() => this.#send(packet), delayMs);
    else this.#send(packet);
  }

  #takeAnswer(cmd: "puback" | "pubrec" | "pubcomp", packetId: number, reason: number): void {
    const outbound = this.#store.underWay(packetId);
    const isDue =
      outbound !== undefined &&
      (cmd === "puback"
        ? outbound.qos === 1
        : outbound.qos === 2 && (cmd === "pubcomp") === outbound.isReceived);
    if (outbound === undefined || !isDue) {
      this.#complain(`sent ${cmd} for identifier ${packetId}, for which none was due`);
      return;
    }
    if (cmd === "pubrec" && reason < REFUSED_FROM) {
      outbound.isReceived = true;
      this.#send({ cmd: "pubrel", messageId: packetId });
      return;
    }
    this.#store.end(packetId);
    // Ignore a PUBCOMP's reason code. After a reconnect, "identifier not found" only means that it was already released.
    this.#events.onDone?.(outbound, cmd === "pubcomp" ? 0 : reason);
  }

  #takeSuback({ messageId = 0, granted }: ISubackPacket): void {
    this.#subscribing.get(messageId)?.(granted.map(Number));
    this.#subscribing.delete(messageId);
  }
}

/** Connects with a clean session of MQTT 5.0, unless the options say otherwise. Rejects like `StrictClient.open`. */
export async function openClient(
  address: Address,
  options: Partial<ClientOptions> & Pick<ClientOptions, "clientId">,
  events: ClientEvents = {},
  store = new ClientStore(),
): Promise<StrictClient> {
  const usual = { level: 5, clean: true, kept: false, login: address.login } as const;
  return (await StrictClient.open(address, { ...usual, ...options }, store, events)).client;
}
