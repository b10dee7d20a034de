/** Messages of shares that the state machine gave to this client (MQTT 5.0, 4.8.2), in the order in which it gave them. */
import { limits } from "../../../limits.js";
import { asGiven, itemsBeyond, type SharedItem, type StoredMessage } from "../../../state-machine/effects.js";
import type { Session } from "../../../state-machine/session-view.js";
import type { Match } from "../../../topics/filter-set.js";
import { type DeliveryOptions, type Pump, presentSession } from "./context.js";
import type { LiveSource } from "./live-source.js";
import type { Offer, Sender } from "./sender.js";

type Terms = Pick<Match, "retainAsPublished" | "subscriptionIds">;

const NO_TERMS: Terms = { retainAsPublished: false, subscriptionIds: [] };

export class SharedSource {
  readonly #options: DeliveryOptions;
  readonly #sender: Sender;
  readonly #live: LiveSource;
  readonly #delivery: Pump;
  #waiting: SharedItem[] = [];
  /** By source. They outlive UNSUBSCRIBE while messages wait. */
  readonly #terms = new Map<number, Terms>();
  /** The last message that had to be read from the disk. */
  #fetched: { readonly position: number; readonly message: StoredMessage | null } | null = null;
  #isFetching = false;

  constructor(options: DeliveryOptions, sender: Sender, live: LiveSource, delivery: Pump) {
    this.#options = options;
    this.#sender = sender;
    this.#live = live;
    this.#delivery = delivery;
  }

  /** The head at which the next message was given. */
  get nextAsOf(): number | undefined {
    return this.#waiting[0]?.asOf;
  }

  /** A message waits that an earlier connection may have sent. */
  get isResuming(): boolean {
    return this.#waiting.some(({ again }) => again);
  }

  /** Listed messages go first, since they have their identifiers. Items from an earlier `add` are kept if the state lacks them (QoS 0). */
  resume(session: Session): void {
    this.changed(session);
    const { shared } = session;
    const given = asGiven(shared).filter(({ received }) => !received);
    const isListed = ({ source, position }: SharedItem): boolean =>
      this.#sender.exchanges.reporter.progressOf(source).listedAt(position) !== undefined;
    const late = itemsBeyond(this.#waiting, shared);
    this.#waiting = [...given.filter(isListed), ...given.filter((item) => !isListed(item)), ...late];
  }

  /** After UNSUBSCRIBE messages of QoS 0 are dropped. The others still go: no other member would get them (MQTT-4.8.2-4). */
  changed(session: Session): void {
    this.#learnTerms(session);
    const sources = new Set(session.subscriptions.map(({ source }) => source));
    this.#waiting = this.#waiting.filter(({ source, qos }) => qos > 0 || sources.has(source));
    for (const { source } of this.#waiting) sources.add(source);
    for (const source of this.#terms.keys()) if (!sources.has(source)) this.#terms.delete(source);
  }

  add(items: readonly SharedItem[]): void {
    for (const item of items) {
      // The SUBSCRIBE may be in the same log entry.
      if (!this.#terms.has(item.source)) this.#learnTerms(presentSession(this.#options));
      if (item.qos > 0 || this.#waiting.length < limits.sharedWaitingMax) this.#waiting.push(item);
      else this.#options.context.metrics.dropped("slow_member", 1);
    }
  }

  /** Offers messages until one has to wait. A message assigned above the head `asOfMax` is sent only if it is listed. */
  pump(asOfMax: number): void {
    for (
      let item = this.#waiting[0];
      item !== undefined && this.#sender.outbox.isWritable;
      item = this.#waiting[0]
    ) {
      const message = this.#message(item);
      if (message === undefined) return;
      const { source, position, qos, again } = item;
      const progress = qos === 0 ? null : this.#sender.exchanges.reporter.progressOf(source);
      const { retainAsPublished, subscriptionIds } = this.#terms.get(source) ?? NO_TERMS;
      const match = { qos, retainAsPublished, subscriptionIds };
      const order = this.#orderOf(item, asOfMax);
      if (!this.#sender.offer({ progress, position, message, match, isRetained: false, again, order }))
        return;
      this.#waiting.shift();
      this.#fetched = null;
    }
  }

  /** Where the session lists, shares have no place in the usual order. That matters at QoS 2, where the client remembers identifiers. */
  #orderOf({ asOf, qos }: SharedItem, asOfMax: number): Offer["order"] {
    if (asOf > asOfMax) return "later";
    const isUsual = this.#sender.exchanges.canList ? qos < 2 : this.#live.hasPassed(asOf);
    return isUsual ? "usual" : "unusual";
  }

  #learnTerms(session: Session | undefined): void {
    for (const { share, source, retainAsPublished, subscriptionId } of session?.subscriptions ?? []) {
      if (share === "") continue;
      const subscriptionIds = subscriptionId === 0 ? [] : [subscriptionId];
      this.#terms.set(source, { retainAsPublished, subscriptionIds });
    }
  }

  /** `null` when the message is gone, `undefined` while it is being read. */
  #message({ topicId, position }: SharedItem): StoredMessage | null | undefined {
    if (this.#fetched?.position === position) return this.#fetched.message;
    if (this.#isFetching) return undefined;
    const found = this.#options.context.broker.messageAt(topicId, position);
    if (!(found instanceof Promise)) return found;
    this.#isFetching = true;
    void found.then((message) => {
      this.#isFetching = false;
      this.#fetched = { position, message };
      this.#delivery.pump();
    }, this.#options.onFailed);
    return undefined;
  }
}
