/** The leader asks the voters for their clocks: who is silent does not count, and does not make the others late. */
import { beforeEach, expect, test } from "vitest";
import { WallClocks } from "../../../cluster/wall-clocks.js";
import { CallingPeers } from "../../support/calling-peers.js";
import { HandTicker } from "../../support/memory-group.js";
import { outcomeOf } from "../../support/played-member.js";

const VOTERS = ["1", "2", "3"];

let ticker: HandTicker;
let peers: CallingPeers;
let walls: Record<string, number>;
let leader: WallClocks;
let term: number;

function join(id: string): WallClocks {
  const nowMs = (): number => (walls[id] ?? 0) + ticker.monotonicMs();
  const core = {
    leaderId: "1",
    get followedTerm(): number {
      return term;
    },
    logTime: () => ({ timeMs: nowMs(), lagMs: 0 }),
  };
  return new WallClocks(id, peers.join(id), { nowMs, monotonicMs: ticker.monotonicMs }, () => VOTERS, core);
}

beforeEach(() => {
  ticker = new HandTicker();
  peers = new CallingPeers(ticker);
  walls = { "1": 1_000_000, "2": 1_000_010, "3": 9_000_000 };
  term = 1;
  leader = join("1");
});

test("one clock that is far ahead does not count", async () => {
  join("2");
  join("3");
  expect(
    await outcomeOf(
      ticker,
      leader.poll(() => undefined),
    ),
  ).toMatchObject({
    earliestMs: 1_000_010 + ticker.monotonicMs(),
    latestMs: 1_000_010 + ticker.monotonicMs(),
  });
});

test("its own clock does not count if it is put right during the poll", async () => {
  join("2");
  join("3");
  walls["1"] = 5_000_000;
  const polling = leader.poll(() => undefined);
  walls["1"] = 1_000_000;
  expect(await outcomeOf(ticker, polling)).toMatchObject({ earliestMs: 1_000_010 + ticker.monotonicMs() });
});

test("with one silent, the two others must both have reached it; the wait is made up for", async () => {
  join("2");
  const agreed = await outcomeOf(
    ticker,
    leader.poll(() => undefined),
  );
  expect(ticker.monotonicMs()).toBeGreaterThanOrEqual(1_000);
  expect(agreed).toMatchObject({
    earliestMs: 1_000_000 + ticker.monotonicMs(),
    latestMs: 1_000_010 + ticker.monotonicMs(),
    hasOlderVoter: false,
  });
});

test("a voter of an older release is known by its answer", async () => {
  peers.join("2").handle("wall-clock", async () => ({ params: { wallMs: 1_000_000 } }));
  expect(
    await outcomeOf(
      ticker,
      leader.poll(() => expect.fail()),
    ),
  ).toMatchObject({ hasOlderVoter: true });
});

test("alone it knows nothing", async () => {
  expect(
    await outcomeOf(
      ticker,
      leader.poll(() => undefined),
    ),
  ).toBe(null);
});

test("a follower hears only the leader's time, and only in the term in which it asked", async () => {
  join("3");
  const follower = join("2");
  const heard: number[] = [];
  const poll = () => follower.poll(({ timeMs }) => heard.push(timeMs));
  await outcomeOf(ticker, poll());
  const outdated = poll();
  term += 1;
  await outcomeOf(ticker, outdated);
  expect(heard).toEqual([expect.closeTo(1_000_000, -3)]);
});
