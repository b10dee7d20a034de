/** Finds the reply of a device that answers on a topic of its own, among the messages that follow the request. */

import { packed } from "../../base/codec/owned-copy.js";
import type { FieldPath } from "../../base/fields/syntax.js";
import type { Cancel } from "../../base/runtime/clock.js";
import type { Broker } from "../../replica/broker.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import {
  BACKLOG_PROPERTY,
  DUE_PROPERTY,
  readMessageProperties,
} from "../../state-machine/message-properties.js";
import { FilterSet } from "../../topics/filter-set.js";
import type { BatchEncoder, DeliveryBatch } from "../../topics/subscriber.js";
import { fieldNameOf, ReplyFields } from "./reply-fields.js";

/** A field of the request that its reply repeats. `value` comes from `fieldValueAt`. */
export interface MatchedField {
  readonly path: FieldPath;
  readonly value: string;
}

export interface WantedReply {
  readonly filter: string;
  /** The position of the request. */
  readonly after: number;
  /** After this time the request is not delivered any more. */
  readonly expiresAtMs: () => number;
  /** See `correlationOf`. */
  readonly correlation: string;
  readonly field: MatchedField | null;
}

/** The Correlation Data in a message's properties as text; "" for none. */
export function correlationOf(properties: Uint8Array): string {
  const { correlationData } = readMessageProperties(properties);
  return correlationData === null ? "" : packed(correlationData);
}

/** It was sent or due long before it was stored, so its place behind a request says nothing. */
function isLate({ properties }: StoredMessage): boolean {
  const { userProperties } = readMessageProperties(properties);
  return userProperties.some(([name]) => name === BACKLOG_PROPERTY || name === DUE_PROPERTY);
}

const keyOf = (value: string, correlation: string): string => `${value.length} ${value}${correlation}`;

/** The field name under which replies are indexed for the requests without a `match` field. */
const NO_FIELD = "";

interface IndexedBatch {
  /** See `ReplyFields.versionOf`. */
  readonly version: number;
  /** The first reply by field name, then by `keyOf`. */
  readonly replies: ReadonlyMap<string, ReadonlyMap<string, StoredMessage>>;
}

/** Indexes a batch once for all the requests with the same reply filter, of which there may be thousands. */
class ReplyIndex implements BatchEncoder<IndexedBatch> {
  requests = 0;
  readonly #filter: string;
  readonly #fields: ReplyFields;

  constructor(filter: string, fields: ReplyFields) {
    this.#filter = filter;
    this.#fields = fields;
  }

  encode(messages: readonly StoredMessage[]): IndexedBatch {
    const replies = new Map<string, Map<string, StoredMessage>>();
    // Backwards, so that the first of equal replies stays.
    for (const message of messages.toReversed()) {
      const correlation = correlationOf(message.properties);
      const add = (name: string, value: string): void => {
        replies.set(name, (replies.get(name) ?? new Map()).set(keyOf(value, correlation), message));
      };
      if (correlation !== "" || !isLate(message)) add(NO_FIELD, "");
      for (const [name, value] of this.#fields.valuesOf(this.#filter, message)) add(name, value);
    }
    return { version: this.#fields.versionOf(this.#filter), replies };
  }

  isStale({ version }: IndexedBatch): boolean {
    return version < this.#fields.versionOf(this.#filter);
  }

  /**
   * A message with other Correlation Data answers another request. One that names no request counts only while this one could be
   * delivered: a device that returns later reports its state without having got the command.
   */
  find(
    batch: DeliveryBatch,
    fieldName: string,
    { field, correlation, expiresAtMs }: WantedReply,
  ): StoredMessage | undefined {
    const index = batch.encodedBy(this).replies.get(fieldName);
    if (index === undefined) return undefined;
    const value = field?.value ?? "";
    const named = correlation === "" ? undefined : index.get(keyOf(value, correlation));
    const next = index.get(keyOf(value, ""));
    const counts = next !== undefined && (field !== null || next.timestampMs <= expiresAtMs());
    return named ?? (counts ? next : undefined);
  }
}

export class TopicReplies {
  readonly #broker: Pick<Broker, "subscribe">;
  readonly #fields = new ReplyFields();
  /** By reply filter. */
  readonly #indexes = new Map<string, ReplyIndex>();

  constructor(broker: Pick<Broker, "subscribe">) {
    this.#broker = broker;
  }

  /** Calls `found` with the reply, or with `null` if that may have been removed. The caller cancels exactly once, at the latest then. */
  listen(wanted: WantedReply, found: (reply: StoredMessage | null) => void): Cancel {
    const { filter, field } = wanted;
    const fieldName = field === null ? NO_FIELD : fieldNameOf(field.path);
    const removeField = field && this.#fields.add(filter, field.path);
    const index = this.#indexes.get(filter) ?? new ReplyIndex(filter, this.#fields);
    this.#indexes.set(filter, index);
    index.requests += 1;
    const lost = (): void => found(null);
    const subscription = this.#broker.subscribe({
      filters: new FilterSet([{ filter, qos: 0 }]),
      after: wanted.after,
      sink: {
        isWritable: () => true,
        deliver(batch) {
          const reply = index.find(batch, fieldName, wanted);
          if (reply !== undefined) found(reply);
          return batch.through;
        },
        // Without a field, the message after a gap would pass for the one that is gone.
        gap: field === null ? lost : () => undefined,
        topicDeleted: lost,
        failed: lost,
      },
    });
    return () => {
      subscription.close();
      removeField?.();
      index.requests -= 1;
      if (index.requests === 0) this.#indexes.delete(filter);
    };
  }
}
