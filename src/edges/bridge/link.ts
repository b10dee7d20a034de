/** A bridge's connection, by the `mqtt` package: finds the version that the other broker speaks, subscribes, and carries messages. */
import type { Duplex } from "node:stream";
import type { IClientOptions, IConnackPacket, IPublishPacket, MqttClient } from "mqtt";
import type { BridgeSettings } from "../../consumers/bridge/bridge-settings.js";
import type { Dialer, Link, LinkListener, LinkMessage } from "../../consumers/bridge/link.js";
import { remoteFiltersOf } from "../../consumers/bridge/mapping.js";
import { limits } from "../../limits/limits.js";
import { filterMatches } from "../../topic-names/topic-name.js";
import type { ConnectParts } from "../webhook/connect.js";
import { Echoes } from "./link-echoes.js";
import { causeOfError, causeOfRefusal, reasonOfRefusedMessage, wordsOfCode } from "./link-failure.js";
import { messageOf, pubackOf, publishOf } from "./link-packets.js";
import { withoutPubacks } from "./link-pubacks.js";
import { openStream, portOf } from "./link-stream.js";

/** "bridge" is 3.1.1 with mosquitto's flag in the version byte, which asks for No Local and Retain As Published. */
type Dialect = "5.0" | "bridge" | "3.1.1";

const DIALECTS: Readonly<Record<BridgeSettings["protocol"], readonly Dialect[]>> = {
  auto: ["5.0", "bridge", "3.1.1"],
  "5.0": ["5.0"],
  "3.1.1": ["bridge", "3.1.1"],
};
const UNSUPPORTED_VERSION: readonly number[] = [1, 0x84];
const NO_SUBSCRIBERS = 0x10;
const QUOTA_EXCEEDED = 0x97;
/** The reason codes of a DISCONNECT that a message can cause. */
const ABOUT_A_MESSAGE: readonly number[] = [0x80, 0x81, 0x82, 0x83, 0x87, 0x90, 0x95, 0x99, 0x9a, 0x9b];
const NEVER_EXPIRES = 0xffff_ffff;
/** The window for a broker that names none. Packet identifiers must not run out, and brokers of 3.1.1 have no way to push back. */
const SEND_MAX = 1_024;
const CLOSE_MS = 1_000;
/** Given to the package in place of a success, it goes on reading and leaves the PUBACK to the link. */
const ACKNOWLEDGED_LATER = new Error("acknowledged later");

interface Peer {
  readonly client: MqttClient;
  readonly stream: Duplex;
  readonly dialect: Dialect;
  /** Set once the link uses this connection. */
  connack: IConnackPacket | null;
  /** The reason code of its CONNACK or DISCONNECT, or 0; and its first error. */
  code: number;
  error: Error | null;
}

interface Unanswered {
  readonly done: (refusal: string) => void;
  /** Set if the message is expected back. Without a PUBACK its echo may never come. */
  readonly fingerprint: string | null;
}

export function createDialer(parts: ConnectParts): Dialer {
  // An echo may come over the next connection.
  const echoes = new WeakMap<BridgeSettings, Echoes>();
  return {
    open(settings, url, listener) {
      const known = echoes.get(settings) ?? new Echoes(parts.clock);
      echoes.set(settings, known);
      return new MqttLink(parts, settings, new URL(url), listener, known);
    },
  };
}

function optionsOf(
  { clientId, username, password, keepAliveSeconds }: BridgeSettings,
  dialect: Dialect,
): IClientOptions {
  const properties = { sessionExpiryInterval: NEVER_EXPIRES, receiveMaximum: limits.bridgeReceiveMax };
  return {
    ...(dialect === "5.0" ? { protocolVersion: 5, properties } : { protocolVersion: 4 }),
    // MQTT 3.1.1 has no password without a user name.
    ...(username + password !== "" && { username }),
    ...(password !== "" && { password }),
    clientId,
    clean: false,
    keepalive: keepAliveSeconds,
    connectTimeout: limits.bridgeConnectMs,
    manualConnect: true,
    reconnectPeriod: 0,
    resubscribe: false,
    // It would set a timer anew for each PUBACK. The link does that once for many.
    reschedulePings: false,
    timerVariant: "native",
    // The cache is 65,536 buffers.
    writeCache: false,
    log: () => undefined,
  };
}

class MqttLink implements Link {
  readonly #parts: ConnectParts;
  readonly #settings: BridgeSettings;
  readonly #url: URL;
  readonly #listener: LinkListener;
  readonly #filters: readonly string[];
  readonly #echoes: Echoes;
  /** By packet identifier. */
  readonly #unanswered = new Map<number, Unanswered>();
  readonly #closed = new AbortController();
  #peer: Peer | null = null;
  #received = 0;
  #isPaused = false;
  #readOn: (() => void) | null = null;
  /** The packets of this turn, which go out in one write. */
  #packets: Buffer[] = [];
  #isFlushDue = false;
  /** A message was exchanged in this turn. A PINGRESP may wait behind a backlog, so that counts in its place. */
  #hasExchanged = false;

  constructor(
    parts: ConnectParts,
    settings: BridgeSettings,
    url: URL,
    listener: LinkListener,
    echoes: Echoes,
  ) {
    this.#parts = parts;
    this.#settings = settings;
    this.#url = url;
    this.#listener = listener;
    this.#filters = remoteFiltersOf(settings);
    this.#echoes = echoes;
    this.#negotiate().catch((error: Error) => this.#failToConnect(causeOfError(error, url, settings)));
  }

  send(message: LinkMessage, done: (refusal: string) => void): void {
    const peer = this.#peer;
    if (peer?.connack == null || this.#isClosed) return;
    const { maximumQoS, retainAvailable, maximumPacketSize } = peer.connack.properties ?? {};
    const { topic } = message;
    if (topic === "") {
      done("without the local prefix its topic is empty; give the bridge a prefix");
      return;
    }
    const packetId = maximumQoS === 0 ? 0 : this.#freeId(peer);
    const retain = message.retain && retainAvailable !== false;
    const packet = publishOf(message, packetId, retain, peer.dialect === "5.0");
    if (maximumPacketSize !== undefined && packet.length > maximumPacketSize) {
      done(`the other broker takes packets of up to ${maximumPacketSize} bytes; raise its limit`);
      return;
    }
    if (packetId === 0) {
      peer.stream.write(packet, (error) => {
        if (!error && !this.#isClosed) done("");
      });
      return;
    }
    const mayEcho = peer.dialect === "3.1.1" && this.#filters.some((filter) => filterMatches(filter, topic));
    const fingerprint = mayEcho ? Echoes.fingerprintOf(message) : null;
    if (fingerprint !== null) this.#echoes.expect(fingerprint);
    this.#unanswered.set(packetId, { done, fingerprint });
    this.#packets.push(packet);
    this.#flushSoon();
  }

  /** The package's subscriptions draw from the same numbers, which wrap. */
  #freeId({ client }: Peer): number {
    for (;;) {
      const packetId = client.messageIdProvider.allocate() ?? 0;
      if (!this.#unanswered.has(packetId)) return packetId;
    }
  }

  #answered(packetId: number, code: number): void {
    const unanswered = this.#unanswered.get(packetId);
    if (unanswered === undefined || this.#isClosed) return;
    this.#unanswered.delete(packetId);
    this.#hasExchanged = true;
    this.#flushSoon();
    if (code === 0 || code === NO_SUBSCRIBERS) unanswered.done("");
    // This code may stand for a full disk, which must not turn a whole backlog into dead letters.
    else if (code === QUOTA_EXCEEDED)
      this.#end(`${this.#place} did not take a message: ${wordsOfCode(code)}`, true);
    else unanswered.done(reasonOfRefusedMessage(code));
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    const readOn = this.#readOn;
    this.#isPaused = false;
    this.#readOn = null;
    readOn?.();
  }

  close(endsSession: boolean): void {
    if (this.#isClosed) return;
    this.#flush();
    this.#closed.abort();
    for (const { fingerprint } of this.#unanswered.values())
      if (fingerprint !== null) this.#echoes.take(fingerprint);
    this.resume();
    const peer = this.#peer;
    if (peer === null) return;
    // The package would wait for the PUBACKs that are outstanding.
    const disconnect = endsSession && peer.dialect === "5.0" ? [0xe0, 7, 0, 5, 0x11, 0, 0, 0, 0] : [0xe0, 0];
    if (peer.connack === null || !peer.stream.writable) peer.stream.destroy();
    else {
      peer.stream.end(Buffer.from(disconnect));
      this.#parts.clock.after(CLOSE_MS, () => peer.stream.destroy());
    }
  }

  get #isClosed(): boolean {
    return this.#closed.signal.aborted;
  }

  get #place(): string {
    return `${this.#url.hostname}:${portOf(this.#url)}`;
  }

  #end(reason: string, mayBeRefusal: boolean): void {
    if (this.#isClosed) return;
    this.close(false);
    this.#listener.ended({ reason, mayBeRefusal });
  }

  #failToConnect(cause: string): void {
    this.#end(`cannot connect to ${this.#place}: ${cause}`, false);
  }

  /**
   * Some brokers answer a version that they lack by hanging up. So does one that is starting, and the bridge would then go on
   * without properties. An older version is therefore used only if it has been found twice.
   */
  async #negotiate(): Promise<void> {
    // In the bundled program, a CommonJS package that is loaded late has only its default export.
    const { MqttClient } = (await import("mqtt")).default;
    const dialects = DIALECTS[this.#settings.protocol];
    let found: Dialect | null = null;
    let isInDoubt = false;
    for (let at = 0, dialect = dialects[0]; dialect !== undefined; dialect = dialects[at]) {
      const stream = await openStream(this.#url, this.#settings, this.#parts, this.#closed.signal);
      const rest = withoutPubacks(stream, (packetId, code) => this.#answered(packetId, code));
      const client = new MqttClient(() => rest as never, optionsOf(this.#settings, dialect));
      const peer: Peer = { client, stream, dialect, connack: null, code: 0, error: null };
      const outcome = await this.#shakeHands(peer, !isInDoubt || found === dialect);
      if (outcome === "used" || this.#isClosed) return;
      if (outcome === "accepted") [found, isInDoubt, at] = [dialect, false, 0];
      else if (UNSUPPORTED_VERSION.includes(peer.code) && at + 1 < dialects.length) at += 1;
      else if (peer.code !== 0)
        return this.#end(
          `${this.#place} refused the connection: ${causeOfRefusal(peer.code, this.#settings)}`,
          false,
        );
      else if (at + 1 < dialects.length && !isTlsError(peer.error)) [isInDoubt, at] = [true, at + 1];
      else return this.#failToConnect(causeOfError(peer.error, this.#url, this.#settings));
    }
  }

  /** A connection that is not to be used is closed after its CONNACK, and acknowledges nothing. */
  #shakeHands(peer: Peer, isToBeUsed: boolean): Promise<"used" | "accepted" | "failed"> {
    const { client, stream, dialect } = peer;
    this.#peer = peer;
    const fail = (error: Error): void => {
      peer.error ??= error;
      stream.destroy();
    };
    stream.on("error", fail).on("end", () => stream.end());
    client.on("error", fail);
    client.handleMessage = (packet, readOn) => this.#receive(peer, packet, readOn);
    // The package has no option for the flag, which its codec knows.
    client.once("packetsend", (connect) => Object.assign(connect, { bridgeMode: dialect === "bridge" }));
    return new Promise((resolve) => {
      client.on("packetreceive", (packet) => {
        if (packet.cmd === "disconnect") peer.code = packet.reasonCode ?? 0;
        if (packet.cmd !== "connack" || peer.connack !== null) return;
        peer.code = packet.reasonCode ?? packet.returnCode ?? 0;
        // The package makes a list of a property that came twice, and would throw on it where nothing can catch that.
        if (Object.values(packet.properties ?? {}).some(Array.isArray)) {
          delete packet.properties;
          fail(new Error("the CONNACK is malformed"));
          return;
        }
        if (peer.code !== 0 || this.#isClosed) return;
        resolve(isToBeUsed ? "used" : "accepted");
        if (isToBeUsed) this.#connected(peer, packet);
        else stream.destroy();
      });
      client.on("disconnect", () => stream.destroy());
      client.once("connect", () => void this.#subscribe(peer));
      client.once("close", () => {
        resolve("failed");
        // The package may have armed its keep-alive since.
        this.#parts.clock.soon(() => client.end(true));
        if (peer.connack !== null) this.#lost(peer);
      });
      client.connect();
      if (this.#isClosed) stream.destroy();
    });
  }

  #connected(peer: Peer, connack: IConnackPacket): void {
    const { dialect } = peer;
    peer.connack = connack;
    const sendMax = Math.min(connack.properties?.receiveMaximum || SEND_MAX, limits.consumerOpenMax);
    const resumed = dialect === "5.0" ? "none" : "mixed";
    const replay = dialect === "3.1.1" ? "flagged" : connack.sessionPresent ? resumed : "first";
    this.#listener.connected({ protocol: dialect === "5.0" ? "5.0" : "3.1.1", sendMax, replay });
  }

  /** Also for a session that is present: the connection that began it may have ended before its SUBSCRIBE. */
  async #subscribe(peer: Peer): Promise<void> {
    const { client, connack } = peer;
    if (connack === null || this.#isClosed) return;
    const former = connack.sessionPresent
      ? this.#settings.formerIn.filter((it) => !this.#filters.includes(it))
      : [];
    let cancelWait = (): void => undefined;
    // The SUBACK comes behind the backlog of the session, which on a slow line takes long.
    const wait = (receivedBefore: number): void => {
      cancelWait = this.#parts.clock.after(3 * limits.bridgeConnectMs, () => {
        if (this.#received > receivedBefore && !this.#isClosed) wait(this.#received);
        else
          this.#end(`${this.#place} did not answer the subscription; check the bridge's rights there`, false);
      });
    };
    wait(this.#received);
    for (const filter of former) client.unsubscribe(filter, () => undefined);
    const refused = await this.#ask(peer, this.#filters);
    cancelWait();
    if (this.#isClosed || !client.connected) return;
    const remedy = "check the bridge's prefix, and let its user read them there";
    this.#listener.subscribed(
      refused.length === 0 ? "" : `${this.#place} refused the filters ${JSON.stringify(refused)}; ${remedy}`,
    );
  }

  /** Resolves with the filters that were refused. They are asked for again, since an operator there may grant the right. */
  async #ask(peer: Peer, filters: readonly string[]): Promise<readonly string[]> {
    const options =
      peer.dialect === "5.0" ? ({ qos: 1, nl: true, rap: true, rh: 1 } as const) : ({ qos: 1 } as const);
    const refused: string[] = [];
    // One filter in each packet, since some brokers take no more than eight.
    await Promise.all(
      filters.map((filter) => peer.client.subscribeAsync(filter, options).catch(() => refused.push(filter))),
    );
    if (refused.length > 0)
      this.#parts.clock.after(limits.bridgePauseMsMax, () => {
        if (!this.#isClosed) void this.#ask(peer, refused);
      });
    return refused;
  }

  #lost({ code, error }: Peer): void {
    if (code !== 0)
      this.#end(`${this.#place} ended the connection: ${wordsOfCode(code)}`, ABOUT_A_MESSAGE.includes(code));
    else if (error?.message === "Keepalive timeout")
      this.#end(`${this.#place} has stopped answering; check the network`, false);
    else {
      const causes =
        "it may have stopped or refused a topic, or another client has the bridge's id; its log may say which";
      this.#end(`the connection to ${this.#place} was closed: ${causes}`, true);
    }
  }

  #receive(peer: Peer, packet: IPublishPacket, readOn: (error?: Error) => void): void {
    const { qos, messageId = 0 } = packet;
    const later = (): void => readOn(ACKNOWLEDGED_LATER);
    if (peer.connack === null || this.#isClosed) {
      later();
      return;
    }
    this.#received += 1;
    const message = messageOf(packet);
    const isEcho =
      peer.dialect === "3.1.1" &&
      !packet.retain &&
      !("problem" in message) &&
      this.#echoes.take(Echoes.fingerprintOf(message));
    // QoS 2 comes only from a session that another client began.
    this.#listener.received(isEcho ? null : message, () => {
      if (qos === 1) this.#acknowledge(messageId);
      else if (qos === 2) readOn();
    });
    if (qos === 2) return;
    if (this.#isPaused) this.#readOn = later;
    else later();
  }

  #acknowledge(packetId: number): void {
    this.#packets.push(pubackOf(packetId));
    this.#hasExchanged = true;
    this.#flushSoon();
  }

  #flushSoon(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    queueMicrotask(() => this.#flush());
  }

  #flush(): void {
    const peer = this.#peer;
    if (!this.#isClosed && peer?.stream.writable) {
      if (this.#packets.length > 0) peer.stream.write(Buffer.concat(this.#packets));
      if (this.#hasExchanged) peer.client.reschedulePing(true);
    }
    this.#packets = [];
    this.#isFlushDue = false;
    this.#hasExchanged = false;
  }
}

/** With TLS 1.3 a client certificate is refused after the handshake. */
function isTlsError(error: NodeJS.ErrnoException | null): boolean {
  return String(error?.code).startsWith("ERR_SSL_");
}
