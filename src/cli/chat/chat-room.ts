/** A room of the chat over MQTT 5.0. The session is kept while the program runs, so that nothing is missed when a node dies and another is found. */
import { connect } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import mqtt, { type IClientOptions, type MqttClient, type Packet } from "mqtt";
import { GRACE_SECONDS, hereTopic, type Said, saidIn, saidTopic } from "../../../clients/chat/words.js";
import { ClientFailure } from "../base/failure.js";
import { isRefusal, mqttRefusal, proofFor } from "../remote/identity.js";
import { clientTls } from "../tls/client-tls.js";
import { endpointOf } from "../tls/endpoint.js";
import { tlsCause } from "../tls/tls-failure.js";

export interface RoomEvents {
  readonly said: (said: Said) => void;
  /** A user's presence payload, for `People`. */
  readonly here: (name: string, word: string) => void;
  readonly connected: (isConnected: boolean) => void;
}

export interface RoomOptions {
  /** `mqtt://host:port` or `mqtts://host:port` of each node that will do. */
  readonly urls: readonly string[];
  readonly room: string;
  readonly name: string;
  /** Must be unique. */
  readonly clientId: string;
}

const SESSION_SECONDS = 3_600;
/** MQTT 5.0, 2.4. */
const FIRST_FAILURE_CODE = 0x80;
const TRY_AGAIN_MS = 500;
/** How long leaving waits for outstanding acknowledgements. */
const LEAVE_MS_MAX = 2_000;

export class ChatRoom {
  /** Rejects with `ClientFailure` when a node refuses the login or the room. */
  readonly refused: Promise<never>;
  readonly #client: MqttClient;
  readonly #options: RoomOptions;
  readonly #events: RoomEvents;
  #isConnected = true;
  #hasList = false;
  #isListed = false;
  /** Publishes that no node has acknowledged yet. */
  readonly #unacknowledged = new Set<Promise<unknown>>();

  private constructor(client: MqttClient, options: RoomOptions, events: RoomEvents, refused: Promise<never>) {
    this.refused = refused;
    this.#client = client;
    this.#options = options;
    this.#events = events;
    client.on("connect", this.#found);
    client.on("close", this.#lost);
  }

  /**
   * Resolves once the client is subscribed. A user who may not hold a presence enters without. Throws `ClientFailure` when no
   * node accepts the client.
   */
  static async enter(options: RoomOptions, events: RoomEvents, isPresent = true): Promise<ChatRoom> {
    const client = clientOf(options, isPresent);
    client.on("message", (topic, payload) => tell(options.room, topic, payload.toString("utf8"), events));
    const refused = refusalOf(client, options.room);
    try {
      await Promise.race([refused, connected(client, options.urls)]);
    } catch (failure) {
      client.end(true);
      if (!isPresent || !isRefusal(failure) || failure.code === "login_failed") throw failure;
      return await ChatRoom.enter(options, events, false);
    }
    const room = new ChatRoom(client, options, events, refused);
    await Promise.race([refused, room.#subscribe()]);
    room.#isListed = isPresent && room.#hasList;
    return room;
  }

  /** Whether the user's grants cover the list of who is here. */
  get hasList(): boolean {
    return this.#hasList;
  }

  /** Whether the user should appear in that list. */
  get isListed(): boolean {
    return this.#isListed;
  }

  /** Resolves when the message is committed. While the client is disconnected, messages queue in order. */
  async say(said: Said): Promise<void> {
    const topic = saidTopic(this.#options.room);
    const heard = this.#client.publishAsync(topic, JSON.stringify(said), { qos: 1 });
    this.#unacknowledged.add(heard);
    try {
      await heard;
    } finally {
      this.#unacknowledged.delete(heard);
    }
  }

  /**
   * Clears the session, if a node answers soon. Throws `ClientFailure` if a message is still
   * unacknowledged.
   */
  async leave(): Promise<void> {
    this.#client.off("connect", this.#found);
    this.#client.off("close", this.#lost);
    await Promise.race([this.#goodbye(), pause(LEAVE_MS_MAX)]);
    if (this.#unacknowledged.size > 0) {
      throw new ClientFailure("no_answer", "no node has answered: your last lines may be lost");
    }
  }

  async #goodbye(): Promise<void> {
    await Promise.allSettled(this.#unacknowledged);
    await this.#client.endAsync(false, { properties: { sessionExpiryInterval: 0 } });
  }

  /** Retained messages come only for a subscription that is new (`rh`). */
  async #subscribe(): Promise<void> {
    const { room } = this.#options;
    const filters = [saidTopic(room), hereTopic(room, "+")];
    this.#client.on("packetreceive", this.#granted);
    // The library rejects when any filter is refused. `refused` has the case in which that matters.
    await this.#client.subscribeAsync(filters, { qos: 1, rh: 1 }).catch(() => undefined);
    this.#client.off("packetreceive", this.#granted);
  }

  readonly #granted = (packet: Packet): void => {
    if (packet.cmd === "suback") this.#hasList = Number(packet.granted[1]) < FIRST_FAILURE_CODE;
  };

  readonly #found = (): void => {
    this.#isConnected = true;
    // A kept session that has lost the right to read is only silent; a SUBACK tells, through `refused`.
    void this.#subscribe().then(() => this.#events.connected(true));
  };

  /** Also called for every node that is tried in vain. */
  readonly #lost = (): void => {
    if (this.#isConnected) this.#events.connected(false);
    this.#isConnected = false;
  };
}

function refusalOf(client: MqttClient, room: string): Promise<never> {
  return new Promise((_, reject) => {
    client.on("packetreceive", (packet) => {
      const refusal = mqttRefusal(
        // The room works without its list, which is the second filter.
        packet.cmd === "suback" ? ({ ...packet, granted: packet.granted.slice(0, 1) } as Packet) : packet,
        `the room, which needs read,write on chat/${room}/#`,
        client.options,
      );
      if (refusal !== undefined) reject(refusal);
    });
  });
}

/** Resolves when a node has taken the client. Throws `ClientFailure` when all have been tried. */
function connected(client: MqttClient, urls: readonly string[]): Promise<void> {
  return new Promise((resolve, reject) => {
    let tried = 0;
    let reason = "it closes the connection";
    const next = (): void => {
      tried += 1;
      if (tried < urls.length) return;
      client.end(true);
      reject(new ClientFailure("unreachable", `no node answers at ${urls.join(", ")} (${reason})`));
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

/** Tries the nodes in turn, each with the login for it: a local secret belongs to one node. */
function clientOf(options: RoomOptions, isPresent: boolean): MqttClient {
  let tries = 0;
  return new mqtt.MqttClient(
    (client) => {
      const { url, mqtt: login } = proofFor(new URL(options.urls[tries % options.urls.length] ?? ""));
      tries += 1;
      Object.assign(client.options, login);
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
    // A node that is starting or stopping refuses: the next one may not.
    reconnectOnConnackError: true,
    properties: { sessionExpiryInterval: SESSION_SECONDS, ...(isPresent && { userProperties }) },
  };
}

function tell(room: string, topic: string, payload: string, { said, here }: RoomEvents): void {
  if (topic !== saidTopic(room)) {
    here(topic.slice(hereTopic(room, "").length), payload);
    return;
  }
  const word = saidIn(payload);
  if (word !== null) said(word);
}
