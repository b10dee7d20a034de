/**
 * Checks that a bridge's filters, prefixes and mappings produce valid topic filters on both the local and the
 * remote broker.
 */

import { invalid, JangadaError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { isTopicFilter } from "../../base/topic-names/topic-name.ts";
import type { BridgeSettings, Mapping } from "../../services/consumers/bridge/bridge-settings.ts";
import { problemOfFilter } from "../../state-machine/consumers/consumer-view.ts";

const quoted = (text: string): string => JSON.stringify(text.slice(0, 200));

function refuse(field: string, detail: string): never {
  throw new JangadaError("invalid_filter", `${field}: ${detail}`);
}

/**
 * Returns the topic filters that a bridge's topic mappings cover on this broker. `way` selects the mappings
 * that send to the remote broker ("out") or receive from it ("in").
 */
export function mappedFilters(mappings: readonly Mapping[], way: "out" | "in"): string[] {
  return mappings
    .filter(({ direction }) => direction === way || direction === "both")
    .map(({ localPrefix, pattern }) => localPrefix + pattern);
}

/**
 * Returns topic filters that cover all messages that the bridge receives from the remote broker. They use the
 * topics' names on this broker, which may differ from the remote names.
 */
export function incomingFilters(bridge: BridgeSettings): string[] {
  return [...mappedFilters(bridge.mappings, "in"), ...bridge.in];
}

/**
 * Validates a bridge's filters, prefixes and mappings. `filters` are the outgoing filters that are configured
 * in addition to the mappings. Throws `invalid_filter` or `invalid_request`.
 */
export function checkTopics(filters: readonly string[], topics: BridgeSettings): void {
  const { localPrefix, prefix, mappings } = topics;
  for (const [field, direction, list] of [
    ["filters", "out", filters],
    ["in", "in", topics.in],
  ] as const)
    for (const filter of list) {
      if (!filter.startsWith(localPrefix))
        refuse(
          field,
          `${quoted(filter)} must begin with the local prefix ${quoted(localPrefix)}, since it names the topics as they are here`,
        );
      checkMapping(field, { pattern: filter.slice(localPrefix.length), direction, localPrefix, prefix });
    }
  for (const [at, mapping] of mappings.entries()) checkMapping(`mappings.${at}`, mapping);
  const counts = [
    new Set([...filters, ...mappedFilters(mappings, "out")]).size,
    incomingFilters(topics).length,
  ];
  if (Math.max(...counts) === 0)
    throw invalid("filters: a bridge needs filters that go out, `in` for those that come in, or `mappings`");
  if (Math.max(...counts) > limits.consumerFiltersMax)
    throw invalid(
      `mappings: a bridge has up to ${limits.consumerFiltersMax} filters each way; use wildcards, or a second bridge`,
    );
}

function checkMapping(field: string, { pattern, direction, localPrefix, prefix }: Mapping): void {
  const local = localPrefix + pattern;
  const remote = prefix + pattern;
  if (local === "" || remote === "")
    refuse(field, "an empty pattern needs both prefixes, which are then the whole topics here and there");
  for (const [filter, start] of [
    [local, localPrefix],
    [remote, prefix],
  ] as const)
    if (!isTopicFilter(filter) && isTopicFilter(pattern) && /^[+#]/.test(pattern) && !start.endsWith("/"))
      refuse(
        field,
        `with its prefix the filter is ${quoted(filter)}, whose wildcard is not a whole level; end the prefix with /`,
      );
  if (direction !== "out" && local.startsWith("$"))
    refuse(
      field,
      `the topics of ${quoted(local)} cannot be stored here, since names under $ are this broker's own; give them a local prefix`,
    );
  const problem = problemOfFilter(local);
  if (problem !== null) refuse(field, problem);
  if (!isTopicFilter(remote))
    refuse(
      field,
      `at the other broker the filter is ${quoted(remote)}, which is too long or no topic filter; change the prefix`,
    );
}
