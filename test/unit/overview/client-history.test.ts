/** Tests how the events that nodes remember are merged with those stored under `$clients/`. */
import { expect, it } from "vitest";
import { mergeEvents } from "../../../src/services/overview/clients/history.ts";
import type { EventAtNode } from "../../../src/services/overview/clients/shapes.ts";

/** Parses events written as "TIME NODE CAUSE [ADDRESS]", newest first. The cause "in" is a connect. */
function eventsOf(lines: readonly string[]): EventAtNode[] {
  return lines.map((line) => {
    const [time, node = "", word = "", address = ""] = line.split(" ");
    const [kind, cause] = word === "in" ? (["connected", ""] as const) : (["disconnected", word] as const);
    const times = { firstAt: Number(time), lastAt: Number(time) };
    return { kind, code: cause, cause, detail: "", topic: "", user: "", address, count: 1, node, ...times };
  });
}

it.each<[string, string[], string[], string[]]>([
  [
    "an event in both sources is listed once, with its address",
    ["9000 2 connection_lost a", "1002 2 in a"],
    ["9040 2 connection_lost", "1000 2 in"],
    ["9040 2 connection_lost a", "1000 2 in a"],
  ],
  [
    "events that a restarted node has forgotten are kept",
    ["4001 2 in b"],
    ["4000 2 in", "3000 2 node_down", "1000 2 in"],
    ["4000 2 in b", "3000 2 node_down", "1000 2 in"],
  ],
  [
    "a disconnect that is not committed yet is kept",
    ["2000 2 not_ready a", "1001 2 in a"],
    ["1000 2 in"],
    ["2000 2 not_ready a", "1000 2 in a"],
  ],
  [
    "the connect that is published when the topic is turned on is left out",
    ["1000 2 in a"],
    ["90000 2 in"],
    ["1000 2 in a"],
  ],
  [
    "a late report of a node's failure does not repeat the disconnect",
    ["2000 2 not_ready a", "1000 2 in a"],
    ["20000 2 node_down", "1000 2 in"],
    ["2000 2 not_ready a", "1000 2 in a"],
  ],
  [
    "a normal disconnect that lost the race with the next connect is not shown as a takeover",
    ["2004 3 in b", "1990 2 disconnected a"],
    ["2000 3 in", "2000 2 taken_over"],
    ["2000 3 in b", "2000 2 disconnected a"],
  ],
  [
    "a takeover that its node recorded late comes before the new connection",
    ["2010 2 taken_over a", "2000 3 in b", "1000 2 in a"],
    [],
    ["2000 3 in b", "1999 2 taken_over a", "1000 2 in a"],
  ],
])("%s", (_title, remembered, stored, expected) => {
  expect(mergeEvents(eventsOf(remembered), eventsOf(stored))).toEqual(eventsOf(expected));
});
