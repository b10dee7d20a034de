/** Tests working out which of a session's filters were active at each message position. */
import { expect, test } from "vitest";
import { filterSequenceOf } from "../../../../src/protocols/mqtt/delivery/subscription-ranges.ts";
import type { SessionSubscription } from "../../../../src/state-machine/sessions/session-view.ts";
import { standing } from "./support/session.ts";

const span = (filter: string, since: number, until = Number.POSITIVE_INFINITY): SessionSubscription =>
  standing(filter, 1, { since, until });

test.each([
  ["no subscriptions", [], 3, [[3, ""]]],
  ["an active subscription", [span("a", 0)], 3, [[3, "a"]]],
  ["a subscription that starts after the cursor", [span("a", 5)], 3, [[5, "a"]]],
  [
    "a subscription that ends after the cursor",
    [span("a", 0, 5)],
    3,
    [
      [3, "a"],
      [5, ""],
    ],
  ],
  ["a subscription that ends at the cursor", [span("a", 0, 3)], 3, [[3, ""]]],
  [
    "two consecutive subscriptions",
    [span("a", 0, 5), span("b", 5)],
    3,
    [
      [3, "a"],
      [5, "b"],
    ],
  ],
  [
    "a second subscription that starts and ends",
    [span("a", 0), span("b", 4, 6)],
    3,
    [
      [3, "a"],
      [4, "a b"],
      [6, "a"],
    ],
  ],
  [
    "gaps before and between subscriptions",
    [span("a", 5, 7), span("b", 9)],
    3,
    [
      [5, "a"],
      [7, ""],
      [9, "b"],
    ],
  ],
  [
    "a shared subscription, which is ignored",
    [span("a", 0), standing("b", 1, { share: "s", since: 4 })],
    3,
    [[3, "a"]],
  ],
] as const)(
  "a session's active filters are listed for each range of positions, given %s",
  (_, subscriptions, after, expected) => {
    const { changes, ...first } = filterSequenceOf(() => subscriptions, after, 7);
    const way = [{ at: first.after, filters: first.filters }, ...changes];
    expect(way.map(({ at, filters }) => [at, filters.filters.map(({ filter }) => filter).join(" ")])).toEqual(
      expected,
    );
  },
);
