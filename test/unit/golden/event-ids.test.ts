/** Tests the signed event ids that applications issue. Browsers keep them across deploys, so later builds must accept them. */
import { expect, it } from "vitest";
import { filtersOf } from "../../../src/embed/streams/options.ts";
import { type IdScope, SignedIds, type VerifiedId } from "../../../src/embed/streams/signed-ids.ts";
import type { StreamOptions } from "../../../src/embed/streams/types.ts";
import { readGolden } from "./read-golden.ts";

const golden = readGolden("event-ids.txt");
const storedId = (name: string): string => golden.get(name)!.toString();

const CURSOR = "42-0-k3x9";
const BOUND = "7-0-k3x9";
const JOINED_MS = 1_790_000_000_000;
const TOPICS = ["news", "rooms/a", "users/ana/#"];
const WITH_DATE = [...TOPICS, { topic: "rooms/b", since: new Date(JOINED_MS) }];
const ANA = { user: "ana" };

function idsOf(topics: StreamOptions["topics"], scope: Omit<IdScope, "route"> = {}): SignedIds {
  return new SignedIds("golden-secret", { route: "/events", ...scope }, filtersOf({ topics }));
}

/** Returns the expected decoded form of an event id in which all `topics` start at the same position. */
function contents(topics: readonly string[], bound = BOUND): VerifiedId {
  const bounds = new Map(topics.map((topic) => [topic, bound]));
  return { cursor: CURSOR, suffixes: "", bounds, allBounds: [bound], removed: "none", latestDateMs: 0 };
}

it("signed event ids from release 1.0.0 are still accepted, and are still generated identically", () => {
  expect(idsOf(TOPICS).verify(storedId("simple"))).toEqual(contents(TOPICS, CURSOR));
  expect(idsOf(TOPICS).idOf(CURSOR, null)).toBe(storedId("simple"));
  expect(idsOf(TOPICS, { until: "end" }).ended).toBe(storedId("end"));
});

it("a saved event id that was signed for a user is accepted, even after the stream's filters have changed", () => {
  const id = storedId("user");
  expect(idsOf(TOPICS, ANA).verify(id)).toEqual(contents(TOPICS));
  expect(idsOf(["news", "rooms/a", "rooms/c"], ANA).verify(id)).toEqual({
    ...contents(["news", "rooms/a"]),
    removed: "wildcards",
  });
});

it("a saved event id keeps its suffixes, such as ~retained, when it is verified", () => {
  const verified = idsOf(TOPICS, ANA).verify(storedId("suffixes"));
  expect(verified).toEqual({ ...contents(TOPICS), suffixes: "~retained~open" });
});

it("a saved event id with a date and no user is accepted", () => {
  const verified = idsOf(WITH_DATE).verify(storedId("dated"));
  expect(verified).toEqual({ ...contents([...TOPICS, "rooms/b"]), latestDateMs: JOINED_MS });
});

it("a saved event id for a stream with the `until` option is accepted", () => {
  expect(idsOf(TOPICS, { ...ANA, until: "end" }).verify(storedId("until"))).toEqual(contents(TOPICS));
});

it("a saved event id keeps a separate start position for each filter that is still catching up", () => {
  expect(idsOf(WITH_DATE, ANA).verify(storedId("catch-up"))).toEqual({
    cursor: CURSOR,
    suffixes: "",
    bounds: new Map([
      ["news", BOUND],
      ["rooms/a", BOUND],
      ["users/ana/#", "earliest"],
      ["rooms/b", "9-0-k3x9"],
    ]),
    allBounds: [BOUND, "earliest", "9-0-k3x9"],
    removed: "none",
    latestDateMs: JOINED_MS,
  });
});

// An event id lists the hashes of up to 16 filters, and uses a fixed-size digest for more, so test both formats.
it.each([16, 17])(
  "a saved event id for %i filters is accepted after one filter has been replaced",
  (length) => {
    // The id was issued for a list that starts at rooms/0. This list drops that room and adds a new one at the end.
    const rooms = Array.from({ length }, (_, at) => `rooms/${at + 1}`);
    const verified = idsOf(rooms, { user: 7 }).verify(storedId(`${length}-filters`));
    expect(verified).toEqual({ ...contents(rooms.slice(0, -1)), removed: "names" });
  },
);
