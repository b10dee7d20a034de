/**
 * Checks each packet that an MQTT client receives against the client's subscriptions. When a session ends, none of its
 * messages may arrive in the client's next session.
 */
import type { IPublishPacket } from "mqtt-packet";
import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import { PACKET_IDS } from "../../../src/protocols/mqtt/delivery/packet-id.ts";
import type { Level } from "../clients/mqtt-client.ts";
import type { Setting } from "../nodes/setting.ts";
import { Interest } from "./interest.ts";
import { type Fact, identityOf, payloadOf } from "./ledger.ts";
import type { Stay } from "./session-book.ts";

export interface InboxOptions {
  readonly name: string;
  readonly setting: Setting;
  readonly level: Level;
  readonly filter: string;
  readonly qos: 1 | 2;
  /** The key of the client's shared subscription, or `null` for none. */
  readonly key: string | null;
}

export class Inbox {
  interest: Interest;
  readonly #options: InboxOptions;
  /** The QoS 2 messages that wait for a PUBREL (MQTT 5.0, 4.3.3). It maps each packet identifier to the message's id. */
  readonly #incoming = new Map<number, string>();
  readonly #known = new Set<number>();

  constructor(options: InboxOptions) {
    this.#options = options;
    this.interest = this.#newInterest();
  }

  /** The id of a message that awaits PUBREL, or `null` if there is none. */
  get unreleased(): string | null {
    const [id] = this.#incoming.values();
    return id ?? null;
  }

  /** Resets all state for a new session. */
  begin(): void {
    this.interest = this.#newInterest();
    this.#incoming.clear();
    this.#known.clear();
  }

  /** Checks and handles a PUBREL. */
  released(messageId: number): void {
    const { name, setting } = this.#options;
    const isKnown = this.#known.has(messageId) || this.#mayBeTakenBack(messageId);
    setting.world.check(isKnown, () => `${name} gets PUBREL for ${messageId}, which this session never had`);
    this.#incoming.delete(messageId);
  }

  /** Returns whether a PUBREL may arrive without its PUBLISH. The server sends only the PUBREL if a retained message was replaced. */
  #mayBeTakenBack(messageId: number): boolean {
    const { ledger, profile } = this.#options.setting;
    // The server normally uses a message's position as its packet identifier. If it could not, the identifier may belong to any message.
    const isDerived = messageId <= ledger.head && profile.packetIds === PACKET_IDS;
    return (isDerived ? ledger.facts.slice(messageId - 1, messageId) : ledger.facts).some(
      (fact) => fact.retain && ledger.retainedUntil(fact) < ledger.head,
    );
  }

  /** Checks a PUBLISH that arrives on a committed connection. */
  published(packet: IPublishPacket, stay: Stay): void {
    const { name, setting, level, filter, qos: most } = this.#options;
    const { world } = setting;
    const { qos, dup, retain, topic, messageId = 0 } = packet;
    const fact = this.#factOf(packet);
    const what = `${topic} "${String(packet.payload)}"`;
    world.counts.deliveries += 1;
    if (fact === undefined) {
      // MQTT 3.1.1 has no content type to carry the message id, and a short payload is not enough to identify the message.
      const isNameless = level === 4 && qos < 2 && !packet.payload.includes(".");
      world.check(isNameless, () => `${name} gets ${what}, which nobody has seen`);
      return;
    }
    const { id, position } = fact;
    world.tell(
      name,
      `gets ${id} at ${position}, QoS ${qos}${dup ? " again" : ""}${retain ? ", retained" : ""} as ${messageId}`,
    );
    const isIt = fact.topic === topic && Buffer.compare(payloadOf(id, fact.bytes), bytesOf(packet)) === 0;
    world.check(isIt, () => `${name} gets ${what} as ${id}`);
    world.check(filterMatches(filter, topic), () => `${name} gets ${topic} unasked`);
    world.check(qos === Math.min(fact.qos, most), () => `${name} gets ${id} at QoS ${qos}`);
    if (this.#options.key !== null && qos > 0)
      setting.history.book.shares.keys.arrives(fact, { client: name, stay }, setting.ledger);
    const present = this.#incoming.get(messageId);
    if (qos === 2 && present !== undefined) {
      const isSame = present === id;
      world.check(isSame, () => `${name} gets ${id} as ${messageId}, which stands for ${present}`);
    } else this.#took(fact, packet, stay);
    if (qos < 2) return;
    this.#incoming.set(messageId, id);
    this.#known.add(messageId);
  }

  /** Records that the client acknowledges a PUBLISH. */
  acknowledged(packet: IPublishPacket): void {
    const { setting, key } = this.#options;
    const fact = key === null ? undefined : this.#factOf(packet);
    if (fact !== undefined) setting.history.book.shares.keys.acknowledges(fact);
  }

  /** Looks up the message in the ledger. MQTT 3.1.1 has no content type, so there the payload identifies it. */
  #factOf(packet: IPublishPacket): Fact | undefined {
    const { properties, payload } = packet;
    const { ledger } = this.#options.setting;
    if (this.#options.level === 4) {
      const fact = ledger.find(String(payload).replace(/\.+$/, ""));
      return fact?.bytes === payload.length && isNamedByPayload(fact) ? fact : undefined;
    }
    const contentType = String(properties?.contentType ?? "");
    return ledger.find(identityOf({ contentType, payload: bytesOf(packet) }));
  }

  #took(fact: Fact, { qos, dup, retain }: IPublishPacket, stay: Stay): void {
    const { name, setting, key } = this.#options;
    const { world, history } = setting;
    if (key === null) {
      if (retain) this.interest.tookRetained(fact, dup);
      else this.interest.tookLive(fact, qos, dup);
      return;
    }
    world.counts["messages of shares"] += 1;
    world.check(!retain, () => `${name} gets ${fact.id} by its share as retained`);
    const { shares } = history.book;
    if (qos > 0) shares.takes(key, { client: name, stay, qos }, fact.position);
    else shares.takesAtZero(key, name, fact.position);
  }

  #newInterest(): Interest {
    const { name, setting, filter, level } = this.#options;
    const { world, ledger } = setting;
    return new Interest({
      name,
      world,
      ledger,
      filter,
      isKnown: level === 4 ? isNamedByPayload : () => true,
    });
  }
}

/** Returns whether the payload contains the whole message id. Short payloads truncate the id, except at QoS 2. */
function isNamedByPayload({ id, bytes, qos }: Fact): boolean {
  return bytes > id.length || qos === 2;
}

function bytesOf({ payload }: IPublishPacket): Buffer {
  return typeof payload === "string" ? Buffer.from(payload, "latin1") : payload;
}
