/** Tries a schema on the messages that are already stored, so that a user can see what it would refuse. */

import { systemScheduler } from "../../../common/scheduler.ts";
import { specificityOf } from "../../base/topic-names/specificity.ts";
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import { FilterSet } from "../../topics/filter-set.ts";
import type { Validator } from "./validator.ts";
import { type CheckedMessage, faultOfMessage } from "./validators.ts";

export const STORED_KINDS = ["message", "retained", "delayed", "will"] as const;

export interface InvalidMessage {
  readonly kind: (typeof STORED_KINDS)[number];
  readonly topic: string;
  /** The event id, the key of a delayed message, or the client id of a will. */
  readonly id: string;
  readonly reason: string;
}

type Broker = Pick<NodeBroker, "messages" | "state" | "head" | "eventId">;

const EXAMPLES_MAX = 20;
const PAGE_MESSAGES = 1_000;
/** One request reads at most this many pages of the history, so that it ends within seconds. */
const PAGES_MAX = 50;

export class SchemaTrial {
  checked = 0;
  invalid = 0;
  /** The first invalid message for each reason. */
  readonly examples: InvalidMessage[] = [];
  readonly #broker: Broker;
  readonly #filter: string;
  readonly #validate: Validator;
  readonly #mayRead: (topic: string) => boolean;

  constructor(broker: Broker, filter: string, validate: Validator, mayRead: (topic: string) => boolean) {
    this.#broker = broker;
    this.#filter = filter;
    this.#validate = validate;
    this.#mayRead = mayRead;
  }

  /** Checks the messages that subscribers have yet to get: retained messages, delayed messages and wills. */
  async checkWaiting(): Promise<void> {
    const { messages, state } = this.#broker;
    await systemScheduler.each(messages.retained(this.#filters), (message) =>
      this.#check("retained", message.topic.name, this.#broker.eventId(message.position), message),
    );
    await systemScheduler.each(state.delayed(), (delayed) => {
      if (!filterMatches(this.#filter, delayed.topic)) return;
      for (const message of delayed.messages()) this.#check("delayed", delayed.topic, delayed.key, message);
    });
    await systemScheduler.each(state.sessions.page(0, Number.POSITIVE_INFINITY), ({ will, clientId }) => {
      if (will !== null && filterMatches(this.#filter, will.topic))
        this.#check("will", will.topic, clientId, will);
    });
  }

  /** Checks the next part of the history. Returns the position after which to go on, or `null` at the end. */
  async checkHistory(after: number): Promise<number | null> {
    const { head } = this.#broker;
    const filters = this.#filters;
    let next = after;
    for (let pages = 0; pages < PAGES_MAX && next < head; pages += 1) {
      const page = await this.#broker.messages.matching(filters, next, PAGE_MESSAGES, head);
      await systemScheduler.each(page.messages, (message) =>
        this.#check("message", message.topic.name, this.#broker.eventId(message.position), message),
      );
      next = page.next;
    }
    return next < head ? next : null;
  }

  get #filters(): FilterSet {
    return new FilterSet([{ filter: this.#filter, qos: 0 }]);
  }

  #check(kind: InvalidMessage["kind"], topic: string, id: string, message: CheckedMessage): void {
    const present = this.#broker.state.schemas.of(topic);
    const hasOwnSchema = present !== undefined && specificityOf(present.filter) < specificityOf(this.#filter);
    if (hasOwnSchema || !this.#mayRead(topic)) return;
    this.checked += 1;
    const reason = faultOfMessage(this.#validate, message);
    if (reason === null) return;
    this.invalid += 1;
    const isKnown = this.examples.some((example) => example.kind === kind && example.reason === reason);
    if (!isKnown && this.examples.length < EXAMPLES_MAX) this.examples.push({ kind, topic, id, reason });
  }
}
