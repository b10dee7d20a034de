/** Pure functions that translate a bridge's topics between this cluster and the remote broker. */
import { filterMatches } from "../../../base/topic-names/topic-name.ts";
import type { BridgeSettings, Mapping } from "./bridge-settings.ts";

type Topics = Pick<BridgeSettings, "prefix" | "localPrefix" | "in" | "mappings"> &
  Partial<Pick<BridgeSettings, "cleanSession">>;

function mappingsIn({ mappings, in: filters, localPrefix, prefix }: Topics): Mapping[] {
  return [
    ...mappings.filter(({ direction }) => direction !== "out"),
    ...filters.map(
      (filter): Mapping => ({
        pattern: filter.slice(localPrefix.length),
        direction: "in",
        localPrefix,
        prefix,
      }),
    ),
  ];
}

/** Returns the topic filters to which the bridge subscribes at the remote broker. */
export function remoteFiltersOf(topics: Topics): string[] {
  return [...new Set(mappingsIn(topics).map(({ prefix, pattern }) => prefix + pattern))];
}

const SHARE_PREFIX = /^\$share\/[^/]+\//;

export function isShared(filter: string): boolean {
  return SHARE_PREFIX.test(filter);
}

/**
 * Removes the shared subscription prefix `$share/GROUP/`, which is not part of the topics of delivered
 * messages (MQTT 5.0, 4.8.2).
 */
export function withoutSharePrefix(text: string): string {
  return text.replace(SHARE_PREFIX, "");
}

/**
 * Replaces the prefix `from` of `topic` with `to`. The filter `a/#` also matches the topic `a`, which is
 * shorter than the prefix `a/`. That topic maps to `to` without its trailing slash.
 */
function replacePrefix(topic: string, from: string, to: string): string {
  if (topic.startsWith(from)) return to + topic.slice(from.length);
  return to.endsWith("/") ? to.slice(0, -1) : to;
}

export class TopicMap {
  readonly #topics: Topics;
  readonly #out: readonly (readonly [filter: string, Mapping])[];
  readonly #in: readonly (readonly [filter: string, Mapping])[];

  constructor(topics: Topics) {
    this.#topics = topics;
    this.#out = topics.mappings
      .filter(({ direction }) => direction !== "in")
      .map((mapping) => [mapping.localPrefix + mapping.pattern, mapping]);
    this.#in = mappingsIn(topics).map((mapping) => [
      withoutSharePrefix(mapping.prefix + mapping.pattern),
      { ...mapping, prefix: withoutSharePrefix(mapping.prefix) },
    ]);
  }

  /**
   * Returns the remote topic for a local topic that the bridge forwards. The result can be "" if the topic
   * consists only of the local prefix.
   */
  remoteOf(topic: string): string {
    const { localPrefix, prefix } =
      this.#out.find(([filter]) => filterMatches(filter, topic))?.[1] ?? this.#topics;
    return replacePrefix(topic, localPrefix, withoutSharePrefix(prefix));
  }

  /** Returns whether outgoing messages on the local `topic` are dropped while the bridge is disconnected. */
  dropsOutgoing(topic: string): boolean {
    const outage = this.#out.find(([filter]) => filterMatches(filter, topic))?.[1].outage;
    return outage === undefined ? this.#topics.cleanSession === true : outage === "drop";
  }

  /**
   * Returns whether the bridge is configured to skip the messages published on `remoteFilter` while it is
   * disconnected. If so, it subscribes with QoS 0, so that the remote broker does not queue them.
   */
  dropsIncoming(remoteFilter: string): boolean {
    return this.#in.every(
      ([filter, { outage }]) => filter !== withoutSharePrefix(remoteFilter) || outage === "drop",
    );
  }

  /** Returns the local topic for a remote topic, or `null` if no incoming mapping matches it. */
  localOf(topic: string): string | null {
    const mapping = this.#in.find(([filter]) => filterMatches(filter, topic))?.[1];
    return mapping === undefined ? null : replacePrefix(topic, mapping.prefix, mapping.localPrefix);
  }
}
