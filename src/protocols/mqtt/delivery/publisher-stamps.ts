/**
 * Adds the user property `jangada-publisher` to the messages of an MQTT 5 client that has asked for it.
 *
 * The client's current subscriptions decide, not those under which a message was queued. Otherwise an older
 * message could still carry a property of that name that its publisher wrote.
 */
import type { Permissions } from "../../../base/access/permissions.ts";
import type { SubscriptionOptions } from "../../../state-machine/command.ts";
import { copyMessage, type StoredMessage } from "../../../state-machine/message.ts";
import { buildMessageProperties, readMessageProperties } from "../../../state-machine/message-properties.ts";
import { FilterSet } from "../../../topics/filter-set.ts";
import type { BatchEncoder, DeliveryBatch } from "../../../topics/subscriber.ts";
import { publisherJson } from "../../publisher-json.ts";
import { ownNameOf } from "../../version-rules.ts";
import type { EncodedPublishes, PublishEncoder } from "./publish-encoder.ts";
import { pair, withStamp } from "./stamp.ts";

type Encoder = BatchEncoder<EncodedPublishes>;

const PUBLISHER_PROPERTY = "jangada-publisher";

/** The publisher encoder that is built on each ordinary encoder. There is only one, so that clients share bytes. */
const publisherEncoders = new WeakMap<PublishEncoder, Encoder>();

export class PublisherStamps {
  /** The subscriptions that asked for publishers. */
  readonly #asking: FilterSet;
  /** The last result of `#showsAll`, which holds while the filters and the permissions are the same. */
  #checked: {
    readonly filters: FilterSet;
    readonly permissions: Permissions;
    readonly showsAll: boolean;
  } | null = null;

  constructor(subscriptions: readonly SubscriptionOptions[]) {
    this.#asking = new FilterSet(
      subscriptions.flatMap(({ filter, withPublisher }) => (withPublisher ? { filter, qos: 0 } : [])),
    );
  }

  /**
   * Returns a message as this client gets it. An imitation of the property is always removed. If a
   * subscription has asked for the publisher, the property is added, with `null` if the permission is gone.
   */
  stamped(message: StoredMessage, permissions: Permissions): StoredMessage {
    const { name } = message.topic;
    if (!this.#asking.matches(name)) return withoutImitations(message);
    return withPublisher(message, permissions.maySeePublisher(name) ? message.publisher : null);
  }

  /**
   * Returns the shared encoder that gives this client the same packets as `stamped` would, or `null` if the
   * batch's messages must be encoded one by one. `ordinary` is the client's usual encoder.
   */
  encoderFor(
    { filters, messages }: DeliveryBatch,
    permissions: Permissions,
    ordinary: PublishEncoder,
  ): Encoder | null {
    const isAsked = ({ topic }: StoredMessage): boolean => this.#asking.matches(topic.name);
    const isShown = (it: StoredMessage): boolean => isAsked(it) && permissions.maySeePublisher(it.topic.name);
    if (this.#showsAll(filters, permissions) || messages.every(isShown)) return publisherEncoderOf(ordinary);
    return messages.every((it) => !isAsked(it) && withoutImitations(it) === it) ? ordinary : null;
  }

  /** Returns whether the client gets the publisher of every message that `filters` can match. */
  #showsAll(filters: FilterSet, permissions: Permissions): boolean {
    if (this.#checked?.filters !== filters || this.#checked.permissions !== permissions) {
      const asking = new Set(this.#asking.asked.map(({ filter }) => filter));
      const showsAll =
        filters.asked.every(({ filter }) => asking.has(filter)) &&
        filters.filters.every(({ filter }) => permissions.maySeePublisher(filter));
      this.#checked = { filters, permissions, showsAll };
    }
    return this.#checked.showsAll;
  }
}

function publisherEncoderOf(ordinary: PublishEncoder): Encoder {
  const encoder = publisherEncoders.get(ordinary) ?? {
    encode: (messages, filters) =>
      ordinary.encode(
        messages.map((message) => withPublisher(message, message.publisher)),
        filters,
      ),
    slice: (encoded, from, to) => ordinary.slice(encoded, from, to),
    isStale: (encoded) => ordinary.isStale(encoded),
  };
  publisherEncoders.set(ordinary, encoder);
  return encoder;
}

function withPublisher(message: StoredMessage, publisher: StoredMessage["publisher"]): StoredMessage {
  return withStamp(withoutImitations(message), pair(PUBLISHER_PROPERTY, publisherJson(publisher)));
}

/**
 * Removes the user properties that a subscriber could take for the broker's. That includes other spellings,
 * because some libraries ignore the case of names or strip a byte order mark.
 */
function withoutImitations(message: StoredMessage): StoredMessage {
  if (message.properties.length === 0) return message;
  const own = readMessageProperties(message.properties);
  const userProperties = own.userProperties.filter(
    ([name]) => ownNameOf(name.trim())?.toLowerCase() !== "publisher",
  );
  if (userProperties.length === own.userProperties.length) return message;
  return copyMessage(message, { properties: buildMessageProperties({ ...own, userProperties }) });
}
