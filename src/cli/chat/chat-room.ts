/**
 * A chat room client that uses MQTT 5.0. Its session is persistent while the program runs, so no message is
 * missed when it fails over to another node.
 */
import { connect } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import mqtt, { type IClientOptions, type MqttClient, type Packet } from "mqtt";
import {
  type ChatMessage,
  GRACE_SECONDS,
  hereTopic,
  parseChatMessage,
  saidTopic,
} from "../../../clients/chat/protocol.ts";
import { ClientFailure } from "../base/failure.ts";
import { credentialsFor, isAuthFailure, mqttAuthFailure } from "../remote/credentials.ts";
import { clientTls } from "../tls/client-tls.ts";
import { endpointOf } from "../tls/endpoint.ts";
import { tlsCause } from "../tls/tls-failure.ts";

export interface RoomEvents {
  readonly said: (said: ChatMessage) => void;
  /** Called with a user's name and presence payload when a presence message arrives. */
  readonly here: (name: string, word: string) => void;
  readonly connected: (isConnected: boolean) => void;
}

export interface RoomOptions {
  /** The `mqtt://host:port` or `mqtts://host:port` URLs of the nodes to try, in order. */
  readonly urls: readonly string[];
  readonly room: string;
  readonly name: string;
  /** The MQTT client id, which must be unique. */
  readonly clientId: string;
}

const SESSION_SECONDS = 3_600;
/** The lowest reason code that indicates a failure (MQTT 5.0, 2.4). */
const FIRST_FAILURE_CODE = 0x80;
const TRY_AGAIN_MS = 500;
/** How long `leave()` waits for outstanding acknowledgements. */
const LEAVE_MS_MAX = 2_000;

export class ChatRoom {
  /**
   * A promise that rejects with `ClientFailure` when a node rejects the credentials or denies access to the
   * chat room.
   */
  readonly refused: Promise<never>;
  readonly #client: MqttClient;
  readonly #options: RoomOptions;
  readonly #events: RoomEvents;
  #isConnected = true;
  #hasList = false;
  #isListed = false;
  /** The Reason String of the last PUBACK that reported a failure, which the MQTT library omits from its error. */
  #pubackReason: string | undefined;
  /** One promise for each chat message that was sent but has not been acknowledged yet. */
  readonly #unacknowledged = new Set<Promise<unknown>>();

  private constructor(client: MqttClient, options: RoomOptions, events: RoomEvents, refused: Promise<never>) {
    this.refused = refused;
    this.#client = client;
    this.#options = options;
    this.#events = events;
    client.on("connect", this.#found);
    client.on("close", this.#lost);
    client.on("packetreceive", (packet) => {
      if (packet.cmd === "puback" && Number(packet.reasonCode) >= FIRST_FAILURE_CODE)
        this.#pubackReason = packet.properties?.reasonString;
    });
  }

  /**
   * Connects and subscribes to a chat room. If the user may not publish a presence, retries without presence.
   * Throws `ClientFailure` if no node accepts the client.
   */
  static async enter(options: RoomOptions, events: RoomEvents, isPresent = true): Promise<ChatRoom> {
    const client = clientOf(options, isPresent);
    client.on("message", (topic, payload) => tell(options.room, topic, payload.toString("utf8"), events));
    const refused = rejectWhenDenied(client, options.room);
    try {
      await Promise.race([refused, connected(client, options.urls)]);
    } catch (failure) {
      client.end(true);
      if (!isPresent || !isAuthFailure(failure) || failure.code === "login_failed") throw failure;
      return await ChatRoom.enter(options, events, false);
    }
    const room = new ChatRoom(client, options, events, refused);
    await Promise.race([refused, room.#subscribe()]);
    room.#isListed = isPresent && room.#hasList;
    return room;
  }

  /** Whether the user may read the presence topics, which list the chat room's participants. */
  get hasList(): boolean {
    return this.#hasList;
  }

  /**
   * Whether the user's own name will appear in the chat room's list of participants. That requires permission
   * both to announce their presence and to read the list.
   */
  get isListed(): boolean {
    return this.#isListed;
  }

  /**
   * Publishes a chat message, and resolves when it is committed. While the client is disconnected, messages
   * are queued in order.
   */
  async say(said: ChatMessage): Promise<void> {
    const topic = saidTopic(this.#options.room);
    const heard = this.#client.publishAsync(topic, JSON.stringify(said), { qos: 1 });
    this.#unacknowledged.add(heard);
    try {
      await heard;
    } catch (error) {
      if (error instanceof Error && this.#pubackReason !== undefined)
        error.message += ` (${this.#pubackReason})`;
      throw error;
    } finally {
      this.#unacknowledged.delete(heard);
    }
  }

  /**
   * Disconnects and ends the session, waiting at most `LEAVE_MS_MAX`. Throws `ClientFailure` if a message is
   * still unacknowledged.
   */
  async leave(): Promise<void> {
    this.#client.off("connect", this.#found);
    this.#client.off("close", this.#lost);
    await Promise.race([this.#goodbye(), pause(LEAVE_MS_MAX)]);
    if (this.#unacknowledged.size > 0) {
      throw new ClientFailure("no_answer", "no node has responded: your last lines may be lost");
    }
  }

  async #goodbye(): Promise<void> {
    await Promise.allSettled(this.#unacknowledged);
    await this.#client.endAsync(false, { properties: { sessionExpiryInterval: 0 } });
  }

  /**
   * Subscribes to the chat room's messages and presence topics. With Retain Handling 1 (`rh`), retained
   * messages are sent only if the subscription is new.
   */
  async #subscribe(): Promise<void> {
    const { room } = this.#options;
    const filters = [saidTopic(room), hereTopic(room, "+")];
    this.#client.on("packetreceive", this.#granted);
    // Subscribe to the room's messages and participant list, ignoring the error if either is denied. The chat
    // works without the participant list. If the messages are denied, the `refused` promise reports that.
    await this.#client.subscribeAsync(filters, { qos: 1, rh: 1 }).catch(() => undefined);
    this.#client.off("packetreceive", this.#granted);
  }

  readonly #granted = (packet: Packet): void => {
    if (packet.cmd === "suback") this.#hasList = Number(packet.granted[1]) < FIRST_FAILURE_CODE;
  };

  readonly #found = (): void => {
    this.#isConnected = true;
    // Subscribe again after reconnecting, to find out whether the user may still read the chat room. Without
    // that permission, a resumed session would silently receive nothing, whereas a new SUBSCRIBE gets an
    // error.
    void this.#subscribe().then(() => this.#events.connected(true));
  };

  /**
   * Handles a closed connection. Reports the disconnection only once, although every failed reconnection
   * attempt also calls this handler.
   */
  readonly #lost = (): void => {
    if (this.#isConnected) this.#events.connected(false);
    this.#isConnected = false;
  };
}

function rejectWhenDenied(client: MqttClient, room: string): Promise<never> {
  return new Promise((_, reject) => {
    client.on("packetreceive", (packet) => {
      const refusal = mqttAuthFailure(
        // In a SUBACK, check only the first result, which is for the chat messages. The second is for the
        // list of participants, and the chat works without that list.
        packet.cmd === "suback" ? ({ ...packet, granted: packet.granted.slice(0, 1) } as Packet) : packet,
        `the room, which needs read,write on chat/${room}/#`,
        client.options,
      );
      if (refusal !== undefined) reject(refusal);
    });
  });
}

/** Resolves when a node accepts the connection. Rejects with `ClientFailure` after every URL has failed. */
function connected(client: MqttClient, urls: readonly string[]): Promise<void> {
  return new Promise((resolve, reject) => {
    let tried = 0;
    let reason = "it closes the connection";
    const next = (): void => {
      tried += 1;
      if (tried < urls.length) return;
      client.end(true);
      reject(new ClientFailure("unreachable", `no node responds at ${urls.join(", ")} (${reason})`));
    };
    client.on("error", (error) => {
      reason = tlsCause(error) ?? error.message;
    });
    client.on("close", next);
    client.once("connect", () => {
      client.off("close", next);
      resolve();
    });
  });
}

/**
 * Creates the chat's MQTT client, which tries the nodes in `options.urls` in turn. It looks up the
 * credentials again for each attempt, because they can differ: every node has its own administrator secret.
 */
function clientOf(options: RoomOptions, isPresent: boolean): MqttClient {
  let tries = 0;
  return new mqtt.MqttClient(
    (client) => {
      const { url, mqtt: credentials } = credentialsFor(
        new URL(options.urls[tries % options.urls.length] ?? ""),
      );
      tries += 1;
      Object.assign(client.options, credentials);
      const endpoint = endpointOf(url);
      return url.protocol === "mqtts:"
        ? connectTls({ ...endpoint, ...clientTls().options })
        : connect(endpoint);
    },
    connectOptions(options, isPresent),
  );
}

function connectOptions({ room, name, clientId }: RoomOptions, isPresent: boolean): IClientOptions {
  const userProperties = {
    "jangada-presence": hereTopic(room, name),
    "jangada-grace": String(GRACE_SECONDS),
  };
  return {
    clientId,
    protocolVersion: 5,
    clean: false,
    resubscribe: false,
    reconnectPeriod: TRY_AGAIN_MS,
    // Retry after a failed CONNACK: this node may be starting or stopping, and the next one may accept the
    // client.
    reconnectOnConnackError: true,
    properties: { sessionExpiryInterval: SESSION_SECONDS, ...(isPresent && { userProperties }) },
  };
}

function tell(room: string, topic: string, payload: string, { said, here }: RoomEvents): void {
  if (topic !== saidTopic(room)) {
    here(topic.slice(hereTopic(room, "").length), payload);
    return;
  }
  const word = parseChatMessage(payload);
  if (word !== null) said(word);
}
