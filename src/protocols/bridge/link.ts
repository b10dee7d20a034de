/**
 * A bridge's connection to the remote broker. It negotiates the MQTT version, subscribes, and sends and
 * receives messages.
 */

import type { IConnackPacket, Packet } from "mqtt-packet";
import { limits } from "../../base/limits/limits.ts";
import type { Cancel } from "../../base/runtime/clock.ts";
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import { type BridgeSettings, notificationTopicOf } from "../../services/consumers/bridge/bridge-settings.ts";
import type {
  BridgeLink,
  Dialer,
  LinkEnd,
  LinkListener,
  LinkMessage,
} from "../../services/consumers/bridge/link.ts";
import {
  isShared,
  remoteFiltersOf,
  TopicMap,
  withoutSharePrefix,
} from "../../services/consumers/bridge/mapping.ts";
import { createMessage } from "../../state-machine/message.ts";
import type { ConnectParts } from "../dial/connect.ts";
import type { MqttClient } from "../mqtt-client/client.ts";
import { encodeClientPublish, type Publish } from "../mqtt-client/publish.ts";
import { connectOf, DIALECTS, type Dialect } from "./link-connect.ts";
import { Echoes } from "./link-echoes.ts";
import { causeOfError, causeOfRefusal, describeReasonCode, reasonOfRefusedMessage } from "./link-failure.ts";
import { openStream, portOf } from "./link-stream.ts";

const UNSUPPORTED_VERSION: readonly number[] = [1, 0x84];
const NO_SUBSCRIBERS = 0x10;
const QUOTA_EXCEEDED = 0x97;
/** The DISCONNECT reason codes that may mean that the remote broker rejected a published message. */
const MESSAGE_FAILURE_CODES: readonly number[] = [0x80, 0x81, 0x82, 0x83, 0x87, 0x90, 0x95, 0x99, 0x9a, 0x9b];
const RATE_TOO_HIGH = 0x96;
const FIRST_FAILURE_CODE = 0x80;
/**
 * The maximum number of unacknowledged messages that a bridge sends if the remote broker announces no Receive
 * Maximum, as in MQTT 3.1.1. Without a limit, the bridge could run out of packet identifiers.
 */
const SEND_MAX = 1_024;
const CLOSE_MS = 1_000;
const ECHO_MS = 250;

interface Peer {
  readonly client: MqttClient;
  readonly dialect: Dialect;
  /** The remote broker's CONNACK, or `null` until the bridge starts to use this connection. */
  connack: IConnackPacket | null;
  /** The reason code of the remote broker's CONNACK or DISCONNECT, or 0 if none was received. */
  code: number;
  error: Error | null;
}

interface PendingAck {
  /** Called with the reason code of the PUBACK, SUBACK or UNSUBACK. */
  readonly onResponse: (code: number) => void;
  /**
   * The hash of the published message, if the bridge expects the remote broker to send that message back. The
   * bridge discards an incoming message with this hash as its own.
   *
   * It is kept here to cancel that expectation if the connection closes before the PUBACK, since the broker
   * may never have received the message.
   */
  readonly fingerprint?: string | undefined;
}

export function createDialer(parts: ConnectParts): Dialer {
  // Remember the messages that each bridge has published, to recognize copies that the remote broker sends
  // back. They are stored per bridge rather than per connection, because a copy may arrive after a reconnect.
  const echoes = new WeakMap<BridgeSettings, Echoes>();
  return {
    open(settings, url, listener) {
      const known = echoes.getOrInsertComputed(settings, () => new Echoes(parts.clock));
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
  /** The sent packets that await an acknowledgement, keyed by packet identifier. */
  readonly #pendingAcks = new Map<number, PendingAck>();
  readonly #closed = new AbortController();
  #peer: Peer | null = null;
  #received = 0;
  #hasSuback = false;
  #noLocalTest: "none" | "pinged" | "due" = "none";
  #isPaused = false;
  /** One callback for each PINGREQ that awaits its PINGRESP, oldest first. */
  readonly #pings: (() => void)[] = [];
  /** Cancels the current timer: the CONNACK timeout while connecting, and the keep-alive timer afterwards. */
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
      done(`the other broker accepts packets of up to ${maximumPacketSize} bytes; raise its limit`, true);
      return;
    }
    const fingerprint = this.#mayEcho(peer, message.topic) ? Echoes.fingerprintOf(message) : undefined;
    if (fingerprint !== undefined) this.#echoes.expect(fingerprint);
    if (packetId === 0) {
      peer.client.write(packet, () => this.#isClosed || done(""));
      return;
    }
    const onResponse = (code: number): void => {
      if (code === NO_SUBSCRIBERS && fingerprint !== undefined) this.#echoes.take(fingerprint);
      if (code === 0 && fingerprint !== undefined && peer.dialect === "5.0") this.#testNoLocal();
      if (code === 0 || code === NO_SUBSCRIBERS) done("");
      // The remote broker rejected this message because a quota is exceeded. Close the connection to preserve
      // order: later messages could otherwise be accepted before this one is resent.
      else if (code === QUOTA_EXCEEDED)
        this.#end({
          reason: `${this.#remoteAddress} did not accept a message: ${describeReasonCode(code)}`,
          mayBeRefusal: true,
        });
      else {
        if (fingerprint !== undefined) this.#echoes.take(fingerprint);
        done(reasonOfRefusedMessage(code));
      }
    };
    this.#pendingAcks.set(packetId, { onResponse, fingerprint });
    peer.client.write(packet);
  }

  ping(onResponse: () => void): void {
    this.#pings.push(onResponse);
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
    for (const { fingerprint } of this.#pendingAcks.values())
      if (fingerprint !== undefined) this.#echoes.take(fingerprint);
    const peer = this.#peer;
    if (peer?.connack == null) {
      peer?.client.destroy();
      return;
    }
    const { client, dialect } = peer;
    // Publish the offline notification explicitly, because DISCONNECT discards the will message.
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
    return encodeClientPublish(message, packetId, message.retain && mayRetain, dialect === "5.0");
  }

  #notice(state: "0" | "1"): LinkMessage {
    const topic = notificationTopicOf(this.#settings);
    return { ...createMessage({ payload: Buffer.from(state), retain: true }), topic, expirySeconds: 0 };
  }

  /**
   * Returns whether the remote broker may send a message on `topic` back to this bridge. That can happen even
   * with MQTT 5.0: some brokers ignore No Local, and shared subscriptions cannot use it.
   */
  #mayEcho({ dialect }: Peer, topic: string): boolean {
    return (
      dialect !== "bridge" &&
      this.#filters.some(
        (filter) =>
          (dialect === "3.1.1" || isShared(filter) || this.#echoes.noLocal !== "kept") &&
          filterMatches(withoutSharePrefix(filter), topic),
      )
    );
  }

  /**
   * Tests whether the remote broker honours MQTT 5's No Local option. Call this after a PUBACK. The test
   * passes if the published message has not come back after a ping round trip and a short wait.
   *
   * The bridge can then stop filtering out copies of its own messages, which risks dropping an identical
   * message from another client.
   */
  #testNoLocal(): void {
    const echoes = this.#echoes;
    if (echoes.noLocal !== "unknown" || this.#noLocalTest !== "none" || this.#filters.some(isShared)) return;
    this.#noLocalTest = "pinged";
    this.ping(() => {
      this.#noLocalTest = "due";
      this.#parts.clock.after(ECHO_MS, () => this.#isClosed || echoes.echoMissed());
    });
  }

  #freeId({ client }: Peer): number {
    for (;;) {
      const packetId = client.nextId();
      if (!this.#pendingAcks.has(packetId)) return packetId;
    }
  }

  get #isClosed(): boolean {
    return this.#closed.signal.aborted;
  }

  get #remoteAddress(): string {
    return `${this.#url.hostname}:${portOf(this.#url)}`;
  }

  #end(end: LinkEnd): void {
    if (this.#isClosed) return;
    this.close(false);
    this.#listener.ended(end);
  }

  #failToConnect(cause: string): void {
    this.#fail(`cannot connect to ${this.#remoteAddress}: ${cause}`);
  }

  /**
   * Closes the connection to the remote broker after a general failure, such as a timeout. The failure is not
   * treated as a rejection of any message that the bridge published.
   */
  #fail(reason: string): void {
    this.#end({ reason, mayBeRefusal: false });
  }

  /**
   * Connects to the remote broker, trying MQTT versions from newest to oldest.
   *
   * A broker that closes the connection without a CONNACK may lack that version, or may just be starting up.
   * So if an older version then succeeds, the newer ones are tried once more. Settling for MQTT 3.1.1 by
   * mistake would lose the messages' MQTT 5 properties.
   */
  async #negotiate(): Promise<void> {
    const dialects = DIALECTS[this.#settings.protocol];
    let found: Dialect | null = null;
    let hasHungUp = false;
    for (let at = 0, dialect = dialects[0]; dialect !== undefined; dialect = dialects[at]) {
      const { peer, outcome } = await this.#handshake(dialect, !hasHungUp || found === dialect);
      if (outcome === "used" || this.#isClosed) return;
      if (outcome === "accepted") {
        found = dialect;
        hasHungUp = false;
        at = 0;
      } else if (UNSUPPORTED_VERSION.includes(peer.code) && at + 1 < dialects.length) at += 1;
      else if (peer.code !== 0)
        return this.#fail(
          `${this.#remoteAddress} refused the connection: ${causeOfRefusal(peer.code, this.#settings)}`,
        );
      else if (at + 1 < dialects.length && !isTlsError(peer.error)) {
        hasHungUp = true;
        at = at + 1;
      } else return this.#failToConnect(causeOfError(peer.error, this.#url, this.#settings));
    }
  }

  /**
   * Connects to the remote broker with the MQTT version in `dialect`, and waits for CONNACK. Pass false for
   * `isToBeUsed` to test only whether the broker accepts that version. The connection then closes after
   * CONNACK, without acknowledging any message.
   */
  async #handshake(
    dialect: Dialect,
    isToBeUsed: boolean,
  ): Promise<{ peer: Peer; outcome: "used" | "accepted" | "failed" }> {
    // Import the client lazily, so that a node without bridges does not load its codec.
    const { MqttClient } = await import("../mqtt-client/client.ts");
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
      isQos0: properties?.maximumQoS === 0,
      replay: dialect === "3.1.1" ? "flagged" : sessionPresent ? "mixed" : "first",
      isSessionNew: !sessionPresent && !this.#settings.cleanSession,
    });
    if (this.#isClosed) return;
    this.#keepAlive(peer, 1_000 * (properties?.serverKeepAlive || this.#settings.keepAliveSeconds), 0);
    void this.#subscribe(peer, sessionPresent);
  }

  /**
   * Pings the remote broker every half keep-alive period, and closes the connection after 1.5 periods of
   * silence. `silentHalves` counts the silent half periods so far.
   *
   * Any received byte counts as activity, because PINGRESP may be queued behind other packets. Silence is not
   * counted while the bridge has paused reading.
   */
  #keepAlive(peer: Peer, periodMs: number, silentHalves: number): void {
    const { bytesRead } = peer.client;
    this.#cancelTimer = this.#parts.clock.after(periodMs / 2, () => {
      const silent = peer.client.bytesRead > bytesRead || this.#isPaused ? 0 : silentHalves + 1;
      if (silent === 3) return this.#fail(`${this.#remoteAddress} has stopped responding; check the network`);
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
      const pendingAck = this.#pendingAcks.get(messageId);
      this.#pendingAcks.delete(messageId);
      this.#hasSuback ||= packet.cmd === "suback";
      pendingAck?.onResponse(packet.cmd === "suback" ? Number(packet.granted[0]) : (packet.reasonCode ?? 0));
    }
  }

  /**
   * Sends a packet and resolves with the reason code of its acknowledgement. The promise never settles if the
   * connection closes first.
   */
  #request(peer: Peer, packetOf: (messageId: number) => Packet): Promise<number> {
    return new Promise((onResponse) => {
      const packetId = this.#freeId(peer);
      this.#pendingAcks.set(packetId, { onResponse });
      peer.client.send(packetOf(packetId));
    });
  }

  /**
   * Subscribes on the remote broker to the topics that the bridge receives, and unsubscribes from those
   * removed from its settings. It subscribes even if the MQTT session was resumed (`hasSession`), because the
   * previous connection may have closed before sending its SUBSCRIBE.
   */
  async #subscribe(peer: Peer, hasSession: boolean): Promise<void> {
    // Extend the SUBACK timeout while messages arrive or reading is paused. The SUBACK is queued behind the
    // session's backlog, which takes long on a slow network or a busy node.
    const wait = (receivedBefore: number): void => {
      this.#cancelSubscribing = this.#parts.clock.after(3 * limits.bridgeConnectMs, () => {
        if (this.#received > receivedBefore || this.#isPaused) wait(this.#received);
        else
          this.#fail(
            `${this.#remoteAddress} did not acknowledge the subscription; check the bridge's permissions there`,
          );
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
    const refused = await this.#subscribeWithRetry(peer, this.#filters);
    const ofNotice = await notified;
    this.#cancelSubscribing?.();
    if (this.#isClosed) return;
    const remedy = "check the bridge's prefix, and let its user read them there";
    this.#listener.subscribed(
      refused.length === 0
        ? ofNotice
        : `${this.#remoteAddress} refused the filters ${JSON.stringify(refused)}; ${remedy}`,
    );
  }

  /**
   * Publishes the bridge's "online" notification to the remote broker, if one is configured. Resolves with an
   * error description, or "" for none.
   *
   * With MQTT 5.0, it resolves only after the PUBACK. The bridge starts forwarding messages afterwards, and
   * an unacknowledged notification could push it over the broker's Receive Maximum.
   */
  #notify({ dialect }: Peer): Promise<string> {
    return new Promise((resolve) => {
      const isWanted = this.#settings.notifications === "both";
      if (isWanted) this.send(this.#notice("1"), (refusal) => resolve(refusal && `notification: ${refusal}`));
      if (!isWanted || dialect !== "5.0") resolve("");
    });
  }

  /**
   * Subscribes to `filters` and resolves with those that were rejected. Rejected filters are retried
   * periodically, because the remote broker's operator may grant the permission later.
   */
  async #subscribeWithRetry(peer: Peer, filters: readonly string[]): Promise<readonly string[]> {
    const topics = new TopicMap(this.#settings);
    // Send one filter per SUBSCRIBE, because some brokers accept at most eight in a packet.
    const codes = await Promise.all(
      filters.map((topic) => {
        const qos = topics.dropsIncoming(topic) ? 0 : 1;
        // Ask for the retained messages on every subscribe (`rh: 0`), even in a resumed session. A retained
        // message may have been replaced at QoS 0 while the bridge was disconnected, and the remote broker
        // does not queue such an update.
        const options = peer.dialect === "5.0" && { nl: !isShared(topic), rap: true, rh: 0 };
        const subscriptions = [{ topic, qos, ...options } as const];
        return this.#request(peer, (messageId) => ({ cmd: "subscribe", messageId, subscriptions }));
      }),
    );
    const refused = filters.filter((_, at) => (codes[at] ?? 0) >= FIRST_FAILURE_CODE);
    if (refused.length > 0)
      this.#parts.clock.after(limits.bridgePauseMsMax, () => {
        if (!this.#isClosed) void this.#subscribeWithRetry(peer, refused);
      });
    return refused;
  }

  #lost({ code }: Peer): void {
    const causes =
      "it may have stopped or refused a topic, or another client has the bridge's id; its log may say which";
    this.#end({
      reason:
        code === 0
          ? `the connection to ${this.#remoteAddress} was closed: ${causes}`
          : `${this.#remoteAddress} ended the connection: ${describeReasonCode(code)}`,
      mayBeRefusal: code === 0 || MESSAGE_FAILURE_CODES.includes(code),
      wasTooFast: code === RATE_TOO_HIGH,
    });
  }

  #receive(peer: Peer, publish: Publish): void {
    if (peer.connack === null || this.#isClosed) return;
    this.#received += 1;
    const { problem, qos, packetId } = publish;
    const acknowledge = (): void => peer.client.acknowledge({ qos, packetId });
    if (problem !== "") this.#listener.received({ ...this.#messageOf(publish), problem }, acknowledge);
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
    if (isEcho) this.#echoes.echoReceived();
    else if (this.#noLocalTest === "due") this.#echoes.echoMissed();
    return isEcho;
  }
}

/**
 * Returns whether `error` comes from TLS. Such an error can occur on an established connection, because TLS
 * 1.3 rejects a client certificate only after the handshake.
 */
function isTlsError(error: NodeJS.ErrnoException | null): boolean {
  return String(error?.code).startsWith("ERR_SSL_");
}
