/** Which behaviour all members know: one that does not say, as the first release does not, holds all others. */
import { beforeEach, expect, test } from "vitest";
import { ClusterVersions } from "../../../cluster/cluster-versions.js";
import { CallingPeers } from "../../support/calling-peers.js";
import { HandTicker } from "../../support/memory-group.js";
import { outcomeOf } from "../../support/played-member.js";

let ticker: HandTicker;
let peers: CallingPeers;
let leader: ClusterVersions;

const membership = { addresses: () => new Map(["1", "2", "3"].map((id) => [id, ""])) };

const join = (id: string, newest: number): ClusterVersions =>
  new ClusterVersions(id, peers.join(id), newest, membership);

beforeEach(() => {
  ticker = new HandTicker();
  peers = new CallingPeers(ticker);
  leader = join("1", 5);
});

test("the oldest build decides", async () => {
  join("2", 3);
  join("3", 4);
  expect(await outcomeOf(ticker, leader.common())).toBe(3);
});

test("no more than this node knows", async () => {
  join("2", 7);
  join("3", 6);
  expect(await outcomeOf(ticker, leader.common())).toBe(5);
});

test("a release that does not know the question says nothing", async () => {
  join("2", 5);
  peers.join("3");
  expect(await outcomeOf(ticker, leader.common())).toBe(null);
});

test("a member that is away says nothing", async () => {
  join("2", 5);
  expect(await outcomeOf(ticker, leader.common())).toBe(null);
});

test("a member that said so knows a behaviour; one that says nothing knows the first", async () => {
  join("2", 5);
  peers.join("3");
  expect([leader.isKnownTo("2", 1), leader.isKnownTo("3", 1)]).toEqual([true, true]);
  expect([leader.isKnownTo("2", 5), leader.isKnownTo("3", 5)]).toEqual([false, false]);
  await outcomeOf(ticker, leader.common());
  expect([leader.isKnownTo("2", 5), leader.isKnownTo("2", 6), leader.isKnownTo("3", 5)]).toEqual([
    true,
    false,
    false,
  ]);
});
