/** A bridge's connection: finds the version that the other broker speaks, subscribes, and carries messages. */
import type { IConnackPacket, Packet } from "mqtt-packet";
import { limits } from "../../base/limits/limits.js";
import type { Cancel } from "../../base/runtime/clock.js";
import { filterMatches } from "../../base/topic-names/topic-name.js";
import { type BridgeSettings, notificationTopicOf } from "../../services/consumers/bridge/bridge-settings.js";
import type {
  BridgeLink,
  Dialer,
  LinkEnd,
  LinkListener,
  LinkMessage,
} from "../../services/consumers/bridge/link.js";
import {
  isShared,
  remoteFiltersOf,
  TopicMap,
  withoutShare,
} from "../../services/consumers/bridge/mapping.js";
import { NO_PROPERTIES } from "../../state-machine/command.js";
import type { ConnectParts } from "../dial/connect.js";
import type { MqttClient } from "../mqtt-client/client.js";
import { type Publish, publishOf } from "../mqtt-client/publish.js";
import { connectOf, DIALECTS, type Dialect } from "./link-connect.js";
import { Echoes } from "./link-echoes.js";
import { causeOfError, causeOfRefusal, reasonOfRefusedMessage, wordsOfCode } from "./link-failure.js";
import { openStream, portOf } from "./link-stream.js";

const UNSUPPORTED_VERSION: readonly number[] = [1, 0x84];
const NO_SUBSCRIBERS = 0x10;
const QUOTA_EXCEEDED = 0x97;
/** The reason codes of a DISCONNECT that a message can cause. */
const ABOUT_A_MESSAGE: readonly number[] = [0x80, 0x81, 0x82, 0x83, 0x87, 0x90, 0x95, 0x99, 0x9a, 0x9b];
const RATE_TOO_HIGH = 0x96;
const FIRST_FAILURE_CODE = 0x80;
/** The window for a broker that names none. Packet identifiers must not run out, and brokers of 3.1.1 have no way to push back. */
const SEND_MAX = 1_024;
const CLOSE_MS = 1_000;
const ECHO_MS = 250;

interface Peer {
  readonly client: MqttClient;
  readonly dialect: Dialect;
  /** Set once the link uses this connection. */
  connack: IConnackPacket | null;
  /** The reason code of its CONNACK or DISCONNECT, or 0; and its first error. */
  code: number;
  error: Error | null;
}

interface Unanswered {
  /** Takes the reason code of the PUBACK, SUBACK or UNSUBACK. */
  readonly answered: (code: number) => void;
  /** Set if the message is expected back. Without a PUBACK its echo may never come. */
  readonly fingerprint?: string | undefined;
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

class MqttLink implements BridgeLink {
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
  #hasSuback = false;
  #noLocalTest: "none" | "pinged" | "due" = "none";
  #isPaused = false;
  /** One for each PINGREQ without an answer, oldest first. */
  readonly #pings: (() => void)[] = [];
  /** For the CONNACK, and then for the keep-alive. */
  #cancelTimer: Cancel | null = null;
  #cancelSubscribing: Cancel | null = null;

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

  send(message: LinkMessage, done: (refusal: string, isCertain?: boolean) => void): void {
    const peer = this.#peer;
    if (peer?.connack == null || this.#isClosed) return;
    const { maximumQoS, maximumPacketSize } = peer.connack.properties ?? {};
    if (message.topic === "") {
      done("without the local prefix its topic is empty; give the bridge a prefix", true);
      return;
    }
    const packetId = maximumQoS === 0 ? 0 : this.#freeId(peer);
    const packet = this.#publishOf(peer, message, packetId);
    if (maximumPacketSize !== undefined && packet.length > maximumPacketSize) {
      done(`the other broker takes packets of up to ${maximumPacketSize} bytes; raise its limit`, true);
      return;
    }
    const fingerprint = this.#mayEcho(peer, message.topic) ? Echoes.fingerprintOf(message) : undefined;
    if (fingerprint !== undefined) this.#echoes.expect(fingerprint);
    if (packetId === 0) {
      peer.client.write(packet, () => this.#isClosed || done(""));
      return;
    }
    const answered = (code: number): void => {
      if (code === NO_SUBSCRIBERS && fingerprint !== undefined) this.#echoes.take(fingerprint);
      if (code === 0 && fingerprint !== undefined && peer.dialect === "5.0") this.#testNoLocal();
      if (code === 0 || code === NO_SUBSCRIBERS) done("");
      // Ending the connection keeps the order: the later messages may find room again.
      else if (code === QUOTA_EXCEEDED)
        this.#end({
          reason: `${this.#place} did not take a message: ${wordsOfCode(code)}`,
          mayBeRefusal: true,
        });
      else {
        if (fingerprint !== undefined) this.#echoes.take(fingerprint);
        done(reasonOfRefusedMessage(code));
      }
    };
    this.#unanswered.set(packetId, { answered, fingerprint });
    peer.client.write(packet);
  }

  ping(answered: () => void): void {
    this.#pings.push(answered);
    this.#peer?.client.send({ cmd: "pingreq" });
  }

  pause(): void {
    this.#isPaused = true;
    this.#peer?.client.pause();
  }

  resume(): void {
    this.#isPaused = false;
    if (!this.#isClosed) this.#peer?.client.resume();
  }

  close(endsSession: boolean): void {
    if (this.#isClosed) return;
    this.#closed.abort();
    this.#cancelTimer?.();
    this.#cancelSubscribing?.();
    for (const { fingerprint } of this.#unanswered.values())
      if (fingerprint !== undefined) this.#echoes.take(fingerprint);
    const peer = this.#peer;
    if (peer?.connack == null) {
      peer?.client.destroy();
      return;
    }
    const { client, dialect } = peer;
    // A DISCONNECT withdraws the will.
    if (this.#settings.notifications === "both") client.write(this.#publishOf(peer, this.#notice("0"), 0));
    const properties = { sessionExpiryInterval: 0 };
    client.send({
      cmd: "disconnect",
      ...(endsSession && dialect === "5.0" && { reasonCode: 0, properties }),
    });
    client.end();
    this.#parts.clock.after(CLOSE_MS, () => client.destroy());
  }

  #publishOf({ connack, dialect }: Peer, message: LinkMessage, packetId: number): Buffer {
    const mayRetain = this.#settings.outgoingRetain && connack?.properties?.retainAvailable !== false;
    return publishOf(message, packetId, message.retain && mayRetain, dialect === "5.0");
  }

  #notice(state: "0" | "1"): LinkMessage {
    const topic = notificationTopicOf(this.#settings);
    const plain = { contentType: "", properties: NO_PROPERTIES, expirySeconds: 0 };
    return { topic, payload: Buffer.from(state), qos: 1, retain: true, ...plain };
  }

  /** Some brokers of 5.0 ignore No Local, and a shared subscription cannot have it. */
  #mayEcho({ dialect }: Peer, topic: string): boolean {
    return (
      dialect !== "bridge" &&
      this.#filters.some(
        (filter) =>
          (dialect === "3.1.1" || isShared(filter) || this.#echoes.noLocal !== "kept") &&
          filterMatches(withoutShare(filter), topic),
      )
    );
  }

  /**
   * An expected echo hides an equal message of another client, so a broker that keeps No Local must be found out quickly. One that
   * ignores it has sent the echo by the time that it answers a ping after the PUBACK, or soon after and as its next message.
   */
  #testNoLocal(): void {
    const echoes = this.#echoes;
    if (echoes.noLocal !== "unknown" || this.#noLocalTest !== "none" || this.#filters.some(isShared)) return;
    this.#noLocalTest = "pinged";
    this.ping(() => {
      this.#noLocalTest = "due";
      this.#parts.clock.after(ECHO_MS, () => this.#isClosed || echoes.noneCame());
    });
  }

  #freeId({ client }: Peer): number {
    for (;;) {
      const packetId = client.nextId();
      if (!this.#unanswered.has(packetId)) return packetId;
    }
  }

  get #isClosed(): boolean {
    return this.#closed.signal.aborted;
  }

  get #place(): string {
    return `${this.#url.hostname}:${portOf(this.#url)}`;
  }

  #end(end: LinkEnd): void {
    if (this.#isClosed) return;
    this.close(false);
    this.#listener.ended(end);
  }

  #failToConnect(cause: string): void {
    this.#fail(`cannot connect to ${this.#place}: ${cause}`);
  }

  /** For a cause that is no message. */
  #fail(reason: string): void {
    this.#end({ reason, mayBeRefusal: false });
  }

  /**
   * Some brokers answer a version that they lack by hanging up. So does one that is starting, and the bridge would then go on
   * without properties. An older version is therefore used only if it has been found twice.
   */
  async #negotiate(): Promise<void> {
    const dialects = DIALECTS[this.#settings.protocol];
    let found: Dialect | null = null;
    let hasHungUp = false;
    for (let at = 0, dialect = dialects[0]; dialect !== undefined; dialect = dialects[at]) {
      const { peer, outcome } = await this.#shakeHands(dialect, !hasHungUp || found === dialect);
      if (outcome === "used" || this.#isClosed) return;
      if (outcome === "accepted") {
        found = dialect;
        hasHungUp = false;
        at = 0;
      } else if (UNSUPPORTED_VERSION.includes(peer.code) && at + 1 < dialects.length) at += 1;
      else if (peer.code !== 0)
        return this.#fail(
          `${this.#place} refused the connection: ${causeOfRefusal(peer.code, this.#settings)}`,
        );
      else if (at + 1 < dialects.length && !isTlsError(peer.error)) {
        hasHungUp = true;
        at = at + 1;
      } else return this.#failToConnect(causeOfError(peer.error, this.#url, this.#settings));
    }
  }

  /** A connection that is not to be used is closed after its CONNACK, and acknowledges nothing. */
  async #shakeHands(
    dialect: Dialect,
    isToBeUsed: boolean,
  ): Promise<{ peer: Peer; outcome: "used" | "accepted" | "failed" }> {
    // A node without bridges does not load the codec.
    const { MqttClient } = await import("../mqtt-client/client.js");
    const stream = await openStream(this.#url, this.#settings, this.#parts, this.#closed.signal);
    return new Promise((resolve) => {
      const client = new MqttClient(stream, connectOf(this.#settings, dialect), {
        publish: (publish) => this.#receive(peer, publish),
        packet: (packet) => {
          if (packet.cmd !== "connack") return this.#take(peer, packet);
          peer.code = packet.reasonCode ?? packet.returnCode ?? 0;
          if (peer.code !== 0 || this.#isClosed) return client.destroy();
          this.#cancelTimer?.();
          resolve({ peer, outcome: isToBeUsed ? "used" : "accepted" });
          return isToBeUsed ? this.#connected(peer, packet) : client.destroy();
        },
        closed: (error) => {
          peer.error = error;
          resolve({ peer, outcome: "failed" });
          if (peer.connack !== null) this.#lost(peer);
        },
      });
      const peer: Peer = { client, dialect, connack: null, code: 0, error: null };
      this.#peer = peer;
      this.#cancelTimer?.();
      if (this.#isClosed) client.destroy();
      else
        this.#cancelTimer = this.#parts.clock.after(limits.bridgeConnectMs, () =>
          client.destroy(new Error("there was no CONNACK")),
        );
    });
  }

  #connected(peer: Peer, connack: IConnackPacket): void {
    const { dialect } = peer;
    const { sessionPresent, properties } = connack;
    peer.connack = connack;
    this.#listener.connected({
      protocol: dialect === "5.0" ? "5.0" : "3.1.1",
      sendMax: Math.min(properties?.receiveMaximum || SEND_MAX, limits.consumerOpenMax),
      replay: dialect === "3.1.1" ? "flagged" : sessionPresent ? "mixed" : "first",
      isSessionNew: !sessionPresent && !this.#settings.cleanSession,
    });
    if (this.#isClosed) return;
    this.#keepAlive(peer, 1_000 * (properties?.serverKeepAlive || this.#settings.keepAliveSeconds), 0);
    void this.#subscribe(peer, sessionPresent);
  }

  /** Any byte counts as an answer, since a PINGRESP may wait behind a backlog. While the link does not read, none can come. */
  #keepAlive(peer: Peer, periodMs: number, silentHalves: number): void {
    const { bytesRead } = peer.client;
    this.#cancelTimer = this.#parts.clock.after(periodMs / 2, () => {
      const silent = peer.client.bytesRead > bytesRead || this.#isPaused ? 0 : silentHalves + 1;
      if (silent === 3) return this.#fail(`${this.#place} has stopped answering; check the network`);
      this.ping(() => undefined);
      return this.#keepAlive(peer, periodMs, silent);
    });
  }

  #take(peer: Peer, packet: Packet): void {
    if (packet.cmd === "pingresp") this.#pings.shift()?.();
    else if (packet.cmd === "disconnect") {
      peer.code = packet.reasonCode ?? 0;
      peer.client.destroy();
    } else if (packet.cmd === "puback" || packet.cmd === "suback" || packet.cmd === "unsuback") {
      const { messageId = 0 } = packet;
      const unanswered = this.#unanswered.get(messageId);
      this.#unanswered.delete(messageId);
      this.#hasSuback ||= packet.cmd === "suback";
      unanswered?.answered(packet.cmd === "suback" ? Number(packet.granted[0]) : (packet.reasonCode ?? 0));
    }
  }

  /** Resolves with the reason code of the answer, and never if the link ends first. */
  #request(peer: Peer, packetOf: (messageId: number) => Packet): Promise<number> {
    return new Promise((answered) => {
      const packetId = this.#freeId(peer);
      this.#unanswered.set(packetId, { answered });
      peer.client.send(packetOf(packetId));
    });
  }

  /** Also for a session that is present: the connection that began it may have ended before its SUBSCRIBE. */
  async #subscribe(peer: Peer, hasSession: boolean): Promise<void> {
    // The SUBACK comes behind the backlog of the session, which on a slow line takes long.
    const wait = (receivedBefore: number): void => {
      this.#cancelSubscribing = this.#parts.clock.after(3 * limits.bridgeConnectMs, () => {
        if (this.#received > receivedBefore) wait(this.#received);
        else this.#fail(`${this.#place} did not answer the subscription; check the bridge's rights there`);
      });
    };
    wait(this.#received);
    const notified = this.#notify(peer);
    for (const filter of hasSession ? this.#settings.formerIn : [])
      if (!this.#filters.includes(filter))
        void this.#request(peer, (messageId) => ({
          cmd: "unsubscribe",
          messageId,
          unsubscriptions: [filter],
        }));
    const refused = await this.#ask(peer, this.#filters);
    const ofNotice = await notified;
    this.#cancelSubscribing?.();
    if (this.#isClosed) return;
    const remedy = "check the bridge's prefix, and let its user read them there";
    this.#listener.subscribed(
      refused.length === 0
        ? ofNotice
        : `${this.#place} refused the filters ${JSON.stringify(refused)}; ${remedy}`,
    );
  }

  /** Resolves with a problem, or "". Only in 5.0 does it wait for the PUBACK, because there the message counts towards the Receive Maximum. */
  #notify({ dialect }: Peer): Promise<string> {
    return new Promise((resolve) => {
      const isWanted = this.#settings.notifications === "both";
      if (isWanted) this.send(this.#notice("1"), (refusal) => resolve(refusal && `notification: ${refusal}`));
      if (!isWanted || dialect !== "5.0") resolve("");
    });
  }

  /** Resolves with the filters that were refused. They are asked for again, since an operator there may grant the right. */
  async #ask(peer: Peer, filters: readonly string[]): Promise<readonly string[]> {
    const topics = new TopicMap(this.#settings);
    // One filter in each packet, since some brokers take no more than eight.
    const codes = await Promise.all(
      filters.map((topic) => {
        const qos = topics.dropsIncoming(topic) ? 0 : 1;
        // The retained messages are wanted each time: one that was published at QoS 0 during an outage was not queued.
        const options = peer.dialect === "5.0" && { nl: !isShared(topic), rap: true, rh: 0 };
        const subscriptions = [{ topic, qos, ...options } as const];
        return this.#request(peer, (messageId) => ({ cmd: "subscribe", messageId, subscriptions }));
      }),
    );
    const refused = filters.filter((_, at) => (codes[at] ?? 0) >= FIRST_FAILURE_CODE);
    if (refused.length > 0)
      this.#parts.clock.after(limits.bridgePauseMsMax, () => {
        if (!this.#isClosed) void this.#ask(peer, refused);
      });
    return refused;
  }

  #lost({ code }: Peer): void {
    const causes =
      "it may have stopped or refused a topic, or another client has the bridge's id; its log may say which";
    this.#end({
      reason:
        code === 0
          ? `the connection to ${this.#place} was closed: ${causes}`
          : `${this.#place} ended the connection: ${wordsOfCode(code)}`,
      mayBeRefusal: code === 0 || ABOUT_A_MESSAGE.includes(code),
      wasTooFast: code === RATE_TOO_HIGH,
    });
  }

  #receive(peer: Peer, publish: Publish): void {
    if (peer.connack === null || this.#isClosed) return;
    this.#received += 1;
    const { topic, problem, qos, packetId } = publish;
    const acknowledge = (): void => peer.client.acknowledge({ qos, packetId });
    if (problem !== "") this.#listener.received({ topic, problem }, acknowledge);
    else this.#listener.received(this.#isEcho(peer, publish) ? null : this.#messageOf(publish), acknowledge);
  }

  #messageOf({ topic, payload, qos, retain, contentType, properties, expirySeconds }: Publish): LinkMessage {
    return {
      topic,
      payload,
      qos,
      retain,
      contentType,
      properties,
      expirySeconds,
      wasQueued: !this.#hasSuback,
    };
  }

  #isEcho({ dialect }: Peer, publish: Publish): boolean {
    if (this.#echoes.isEmpty || (dialect === "3.1.1" && publish.retain)) return false;
    const isEcho = this.#echoes.take(Echoes.fingerprintOf(publish));
    if (isEcho) this.#echoes.came();
    else if (this.#noLocalTest === "due") this.#echoes.noneCame();
    return isEcho;
  }
}

/** With TLS 1.3 a client certificate is refused after the handshake. */
function isTlsError(error: NodeJS.ErrnoException | null): boolean {
  return String(error?.code).startsWith("ERR_SSL_");
}
