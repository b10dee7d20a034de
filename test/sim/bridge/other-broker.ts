/**
 * A simulated MQTT broker at the far end of the bridge. It keeps a persistent session for the bridge, and resends
 * unacknowledged messages. Some messages are always refused. While faults are injected, the broker is also slow, goes
 * down, drops connections, and refuses one topic or all topics for a while.
 */

import type { Dialer, LinkMessage } from "../../../src/services/consumers/bridge/link.ts";
import { NO_PROPERTIES } from "../../../src/state-machine/command.ts";
import { contentTypeOf, type Fact, payloadOf } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Receipt } from "../traces/receipts.ts";
import type { Chance } from "../world/chance.ts";
import { BridgeBook } from "./bridge-book.ts";
import { BRIDGE, PREFIX } from "./bridge-operator.ts";
import { SimLink } from "./sim-link.ts";

/** The topics that the remote broker publishes to. Jangada cannot store the last topic, because its name has a control character. */
const TOPICS = ["far/a", "far/a", "far/b", "far/b", "far/b/c", "far/\u0001"];

function isRefused({ offset }: Fact): boolean {
  return offset % 23 === 7;
}

type Parts = Pick<Setting, "world" | "profile" | "history" | "ledger">;

export class OtherBroker {
  readonly book: BridgeBook;
  readonly parts: Parts;
  readonly chance: Chance;
  /** The current protocol version. In MQTT 3.1.1 the broker refuses a message by closing the connection. */
  #protocol: "5.0" | "3.1.1" = "5.0";
  /** The Receive Maximum of either side. */
  readonly #window: number;
  /** The unacknowledged messages for the bridge, oldest first, or `null` until the first subscription. */
  #queue: LinkMessage[] | null = null;
  #link: SimLink | null = null;
  /** The number of queued messages that have been sent on the current connection. */
  #sent = 0;
  #downUntilMs = -1;
  /** The topic that is temporarily refused (`null` for all topics), and until when. */
  #refusing: { readonly topic: string | null; readonly untilMs: number } = { topic: null, untilMs: -1 };
  #number = 0;

  constructor(parts: Parts) {
    this.parts = parts;
    this.book = new BridgeBook(parts.world, parts.ledger, parts.profile);
    this.chance = parts.world.chance.stream("other broker");
    this.#window = this.chance.pick([1, 3, 20]);
  }

  dialerOf(life: Life): Dialer {
    return { open: (_settings, _url, listener) => new SimLink(this, life, listener) };
  }

  start(): void {
    const { world, profile } = this.parts;
    const { chance } = this;
    world.after(chance.around(profile.whimMs), () => {
      if (world.isCalm) return;
      for (let left = chance.pick([1, 1, 4]); left > 0; left -= 1) this.#publish();
      if (chance.of(0.01)) this.#downUntilMs = world.nowMs + chance.around(10 * profile.whimMs);
      if (chance.of(0.02) || world.nowMs < this.#downUntilMs) this.#drop("it has cut the connection", true);
      this.start();
    });
  }

  connect(link: SimLink): void {
    const { world } = this.parts;
    if (!world.isCalm && world.nowMs < this.#downUntilMs) {
      link.hangUp({ reason: "the connection was refused", mayBeRefusal: false });
      return;
    }
    if (this.#link !== null) world.counts["sessions of a bridge taken over"] += 1;
    this.#drop("another client has the same id", this.#protocol === "3.1.1");
    if (this.chance.of(0.5)) this.#protocol = this.chance.pick(["5.0", "3.1.1"]);
    this.#link = link;
    this.#sent = 0;
    const replay = this.#queue === null ? "first" : "none";
    const isQos0 =
      this.parts.profile.bridgeLoss === "qos0" && this.#protocol === "5.0" && this.chance.of(0.5);
    link.connack({ protocol: this.#protocol, sendMax: this.#window, replay, isQos0 });
    this.#deliver();
  }

  subscribe(link: SimLink): void {
    if (link !== this.#link) return;
    this.#queue ??= [];
    link.suback();
  }

  disconnect(link: SimLink): void {
    if (link === this.#link) this.#link = null;
  }

  take(
    link: SimLink,
    fact: Fact,
    isProbe: boolean,
    puback: (refusal: string, isCertain?: boolean) => void,
  ): void {
    if (link !== this.#link) return;
    const { world, history, ledger, profile } = this.parts;
    const { number, open } = history.machine.consumers.byName(BRIDGE)!;
    // If every pending message is refused, the bridge may mistake that for an outage. After the faults, make such a refusal explicit.
    const isTold = world.isCalm && [...open].every(({ position }) => isRefused(ledger.at(position)!));
    if (this.#refusesNow(fact)) {
      world.counts["refusals by PUBACK"] += 1;
      this.book.refusedForATime(fact.position);
      puback("unspecified error");
    } else if (!isRefused(fact)) {
      const receipt = this.#receive(fact);
      this.book.arrived(fact, history.consumers.isUnfinished(number, fact.position), isProbe);
      if (profile.bridgeLoss === "outage" && !world.isCalm && this.chance.of(0.05)) {
        this.#drop("the link broke before the PUBACK", false);
        return;
      }
      receipt.isAcknowledged = true;
      puback("");
    } else if (this.#protocol === "5.0" || isTold) {
      world.counts["refusals by PUBACK"] += 1;
      puback("not authorized", isTold);
    } else {
      world.counts["hang-ups on a message"] += 1;
      this.#drop("it has hung up", true);
    }
  }

  /** Takes a message that was sent at QoS 0, unless its connection has ended meanwhile. */
  takeAtQos0(link: SimLink, fact: Fact): void {
    if (link === this.#link) this.#receive(fact);
  }

  #receive({ position }: Fact): Receipt {
    const { world, history } = this.parts;
    const receipt = world.receipts.ofConsumer(history.machine.consumers.byName(BRIDGE)!.number, position);
    world.receipts.receive(receipt, "the other broker");
    return receipt;
  }

  #refusesNow({ topic }: Fact): boolean {
    const { world, profile } = this.parts;
    const { chance } = this;
    if (world.isCalm || this.#protocol !== "5.0") return false;
    if (world.nowMs >= this.#refusing.untilMs && chance.of(0.03)) {
      const untilMs = world.nowMs + chance.around(10 * profile.whimMs);
      this.#refusing = { topic: chance.pick([topic, null]), untilMs };
    }
    return world.nowMs < this.#refusing.untilMs && (this.#refusing.topic ?? topic) === topic;
  }

  puback(link: SimLink, message: LinkMessage): void {
    if (link !== this.#link) return;
    this.parts.world.check(
      this.#queue?.shift() === message,
      () => `the bridge acknowledges ${message.contentType} out of turn`,
    );
    this.#sent -= 1;
    this.#deliver();
  }

  #drop(reason: string, mayBeRefusal: boolean): void {
    this.#link?.hangUp({ reason, mayBeRefusal });
    this.#link = null;
  }

  #publish(): void {
    if (this.#queue === null) return;
    this.#number += 1;
    const id = `far-${this.#number}`;
    const topic = this.chance.pick(TOPICS);
    if (topic !== TOPICS.at(-1)) this.book.published(id, topic);
    this.#queue.push({
      topic: PREFIX + topic,
      payload: payloadOf(id, this.chance.whole(15, 40)),
      contentType: contentTypeOf(id),
      qos: 1,
      retain: this.chance.of(0.1),
      expirySeconds: 0,
      properties: NO_PROPERTIES,
    });
    this.#deliver();
  }

  #deliver(): void {
    const link = this.#link;
    if (link === null || this.#queue === null) return;
    for (const message of this.#queue.slice(this.#sent, this.#window)) {
      this.#sent += 1;
      link.publish(message);
    }
  }
}
