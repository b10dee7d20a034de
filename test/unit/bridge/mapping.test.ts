/** Tests the mapping between local topics and the remote broker's topics. */
import { expect, it } from "vitest";
import {
  type Mapping,
  readBridge,
  writeBridge,
} from "../../../src/services/consumers/bridge/bridge-settings.ts";
import { remoteFiltersOf, TopicMap } from "../../../src/services/consumers/bridge/mapping.ts";
import { isBridgeDestination } from "../../../src/state-machine/consumers/consumer-view.ts";
import { bridgeSettings } from "../../support/bridge-settings.ts";

function line(pattern: string, direction: Mapping["direction"], localPrefix = "", prefix = ""): Mapping {
  return { pattern, direction, localPrefix, prefix };
}

it.each([
  ["#", "", "", "a/b", "a/b"],
  ["a/+", "", "site/", "a/b", "site/a/b"],
  ["#", "here/", "", "here/a", "a"],
  ["#", "here/", "there/", "here/a//", "there/a//"],
  ["#", "here/", "there/", "here", "there"],
  ["a", "x-", "y-", "x-a", "y-a"],
  ["", "one/topic", "another", "one/topic", "another"],
  ["#", "hub/", "$SYS/", "hub/load", "$SYS/load"],
])(
  "pattern %j with prefixes %j and %j maps local %s to remote %s and back",
  (pattern, localPrefix, prefix, here, there) => {
    const asMapping = bridgeSettings({ mappings: [line(pattern, "both", localPrefix, prefix)] });
    for (const settings of [
      asMapping,
      bridgeSettings({ localPrefix, prefix, in: [localPrefix + pattern] }),
    ]) {
      const map = new TopicMap(settings);
      expect([map.remoteOf(here), map.localOf(there), remoteFiltersOf(settings)]).toEqual([
        there,
        here,
        [prefix + pattern],
      ]);
    }
  },
);

it("a topic is translated by the first matching mapping, or by the bridge's default prefixes if none matches", () => {
  const mappings = [
    line("a/#", "in", "in/"),
    line("a/b", "out", "", "first/"),
    line("a/#", "both", "", "second/"),
  ];
  const settings = bridgeSettings({ mappings, prefix: "second/", localPrefix: "", in: ["a/#", "c"] });
  const map = new TopicMap({ ...settings, prefix: "last/" });
  expect(["a/b", "a/c", "c"].map((topic) => map.remoteOf(topic))).toEqual([
    "first/a/b",
    "second/a/c",
    "last/c",
  ]);
  expect(["a/b", "second/a/b", "last/c", "first/a/b", "last/d"].map((topic) => map.localOf(topic))).toEqual([
    "in/a/b",
    "a/b",
    "c",
    null,
    null,
  ]);
  expect(remoteFiltersOf(settings)).toEqual(["a/#", "second/a/#", "second/c"]);
});

it("equal settings serialize to equal text, regardless of field order", () => {
  const reversed = <Fields extends object>(fields: Fields) =>
    Object.fromEntries(Object.entries(fields).reverse()) as Fields;
  const settings = bridgeSettings({ mappings: [line("#", "in")] });
  const written = writeBridge(settings);
  expect(writeBridge(reversed({ ...settings, mappings: settings.mappings.map(reversed) }))).toBe(written);
  expect([readBridge(written), isBridgeDestination(written), isBridgeDestination('{"url":"x"}')]).toEqual([
    settings,
    true,
    false,
  ]);
});
