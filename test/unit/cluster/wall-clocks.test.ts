/** Tests the leader's poll of the voters' wall clocks. A silent voter is ignored, and waiting for it does not skew the result. */
import { beforeEach, expect, test } from "vitest";
import { WallClocks } from "../../../cluster/wall-clocks.ts";
import { CallingPeers } from "../../support/calling-peers.ts";
import { HandTicker } from "../../support/memory-group.ts";
import { outcomeOf } from "../../support/played-member.ts";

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

test("the time that the voters agree on ignores one clock that is far ahead", async () => {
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

test("the agreed time ignores the leader's wrong clock when that is corrected during the poll", async () => {
  join("2");
  join("3");
  walls["1"] = 5_000_000;
  const polling = leader.poll(() => undefined);
  walls["1"] = 1_000_000;
  expect(await outcomeOf(ticker, polling)).toMatchObject({ earliestMs: 1_000_010 + ticker.monotonicMs() });
});

test("if one voter does not respond to a clock poll, the agreed time range spans the other two clocks", async () => {
  join("2");
  const agreed = await outcomeOf(
    ticker,
    leader.poll(() => undefined),
  );
  expect(ticker.monotonicMs()).toBeGreaterThanOrEqual(1_000);
  expect(agreed).toMatchObject({
    earliestMs: 1_000_000 + ticker.monotonicMs(),
    latestMs: 1_000_010 + ticker.monotonicMs(),
  });
});

test("a clock poll returns null when no other voter responds", async () => {
  expect(
    await outcomeOf(
      ticker,
      leader.poll(() => undefined),
    ),
  ).toBe(null);
});

test("a follower ignores the log time in a poll response unless it comes from the current term's leader", async () => {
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
