/**
 * Finds the reply to a request among the messages published after it, for devices that reply on their own
 * topics.
 */

import { toLatin1 } from "../../base/codec/owned-copy.ts";
import type { FieldPath } from "../../base/fields/syntax.ts";
import type { Cancel } from "../../base/runtime/clock.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import {
  BACKLOG_PROPERTY,
  DUE_PROPERTY,
  readMessageProperties,
} from "../../state-machine/message-properties.ts";
import { FilterSet } from "../../topics/filter-set.ts";
import type { BatchEncoder, DeliveryBatch } from "../../topics/subscriber.ts";
import { fieldNameOf, ReplyFields } from "./reply-fields.ts";

/**
 * A payload field whose value must be the same in a request and its reply. `value` comes from `fieldValueAt`.
 */
export interface MatchedField {
  readonly path: FieldPath;
  readonly value: string;
}

export interface WantedReply {
  readonly filter: string;
  /** The request's position in the message stream. Only later messages can be its reply. */
  readonly after: number;
  /**
   * Returns when the request message expires. After that, the broker no longer delivers it to the device that
   * should reply.
   */
  readonly expiresAtMs: () => number;
  /** The request's MQTT Correlation Data as a string (see `correlationOf`), or "" if it has none. */
  readonly correlation: string;
  readonly field: MatchedField | null;
}

/** Returns the MQTT Correlation Data in a message's properties as a string, or "" if there is none. */
export function correlationOf(properties: Uint8Array): string {
  const { correlationData } = readMessageProperties(properties);
  return correlationData === null ? "" : toLatin1(correlationData);
}

/**
 * Returns whether a message came from a bridge's backlog or was delayed. Such a message was created long
 * before it was stored, so being stored after a request does not make it a reply.
 */
function isLate({ properties }: StoredMessage): boolean {
  const { userProperties } = readMessageProperties(properties);
  return userProperties.some(([name]) => name === BACKLOG_PROPERTY || name === DUE_PROPERTY);
}

const keyOf = (value: string, correlation: string): string => `${value.length} ${value}${correlation}`;

/**
 * A request can name a payload field, such as `id`, whose value its reply must repeat. This stands in for the
 * field name, as a lookup key, when a request names none.
 */
const NO_FIELD = "";

interface IndexedBatch {
  /**
   * Tells whether the index of this batch of replies is out of date. The index covers only the JSON fields,
   * such as `id`, that requests were looking for when it was built. This is the version of that list of
   * fields, from `ReplyFields.versionOf`.
   */
  readonly version: number;
  /**
   * The batch's messages, indexed so that each request can find its reply without a scan. The outer key names
   * the JSON field by which a reply is recognized, such as `id`. The inner key combines that field's value
   * with the MQTT Correlation Data. Only the earliest message is kept for each key.
   */
  readonly replies: ReadonlyMap<string, ReadonlyMap<string, StoredMessage>>;
}

/**
 * Indexes the candidate replies in a batch of messages. The index is built once and shared by all requests
 * with the same reply filter, of which there may be thousands.
 */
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
    // Iterate in reverse, so that the earliest message wins when several have the same key.
    for (const message of messages.toReversed()) {
      const correlation = correlationOf(message.properties);
      const add = (name: string, value: string): void => {
        replies.getOrInsert(name, new Map()).set(keyOf(value, correlation), message);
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
   * Returns the message in `batch` that replies to a request, if there is one. If a message has Correlation
   * Data, it must equal the request's. If the request names a payload field (`fieldName`), that field's value
   * must match too.
   *
   * With neither to compare, any message is accepted that was published before the request expired. A later
   * one may be a routine status message from a device that never received the request.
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
  readonly #broker: Pick<NodeBroker, "subscribe">;
  readonly #fields = new ReplyFields();
  /**
   * For each topic filter on which requests are waiting for a reply, the index that those requests share to
   * find their replies among incoming messages.
   */
  readonly #indexes = new Map<string, ReplyIndex>();

  constructor(broker: Pick<NodeBroker, "subscribe">) {
    this.#broker = broker;
  }

  /**
   * Waits for a reply and passes it to `found`, or passes `null` if the reply may have been deleted. The
   * caller must call the returned cancel function exactly once, at the latest when `found` is called.
   */
  listen(wanted: WantedReply, found: (reply: StoredMessage | null) => void): Cancel {
    const { filter, field } = wanted;
    const fieldName = field === null ? NO_FIELD : fieldNameOf(field.path);
    const removeField = field && this.#fields.add(filter, field.path);
    const index = this.#indexes.getOrInsertComputed(filter, () => new ReplyIndex(filter, this.#fields));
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
        // `gap` means that messages were deleted before they could be read, possibly including the reply.
        // Keep waiting only if the request can recognize its reply by a payload `field`. Without that, it
        // would mistake the next message for its reply.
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
