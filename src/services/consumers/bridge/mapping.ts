/** Translates topics between this cluster and the other broker. Pure. */
import { filterMatches } from "../../../base/topic-names/topic-name.js";
import type { BridgeSettings, Mapping } from "./bridge-settings.js";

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

/** The filters to which the bridge subscribes at the other broker. */
export function remoteFiltersOf(topics: Topics): string[] {
  return [...new Set(mappingsIn(topics).map(({ prefix, pattern }) => prefix + pattern))];
}

const SHARE = /^\$share\/[^/]+\//;

export function isShared(filter: string): boolean {
  return SHARE.test(filter);
}

/** `$share/GROUP/` says how to subscribe, and is no part of the topics that then come (MQTT 5.0, 4.8.2). */
export function withoutShare(text: string): string {
  return text.replace(SHARE, "");
}

/** `a/#` matches `a` too, which is shorter than the prefix `a/`. It stands for the parent level of the other prefix. */
function moved(topic: string, from: string, to: string): string {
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
      withoutShare(mapping.prefix + mapping.pattern),
      { ...mapping, prefix: withoutShare(mapping.prefix) },
    ]);
  }

  /** For a topic that the consumer's filters match. It is "" if the topic is nothing but the local prefix. */
  remoteOf(topic: string): string {
    const { localPrefix, prefix } =
      this.#out.find(([filter]) => filterMatches(filter, topic))?.[1] ?? this.#topics;
    return moved(topic, localPrefix, withoutShare(prefix));
  }

  /** For a local topic: whether its messages go out only while the link is up. */
  dropsOutgoing(topic: string): boolean {
    const outage = this.#out.find(([filter]) => filterMatches(filter, topic))?.[1].outage;
    return outage === undefined ? this.#topics.cleanSession === true : outage === "drop";
  }

  /** For one of the remote filters: whether a kept session is to queue nothing for it. */
  dropsIncoming(remoteFilter: string): boolean {
    return this.#in.every(
      ([filter, { outage }]) => filter !== withoutShare(remoteFilter) || outage === "drop",
    );
  }

  /** `null` for a topic that is not to come in. */
  localOf(topic: string): string | null {
    const mapping = this.#in.find(([filter]) => filterMatches(filter, topic))?.[1];
    return mapping === undefined ? null : moved(topic, mapping.prefix, mapping.localPrefix);
  }
}
