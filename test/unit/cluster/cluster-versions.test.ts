/** Tests finding the cluster version that all members support. A member that reports none blocks an upgrade. */
import { beforeEach, expect, test } from "vitest";
import { ClusterVersions } from "../../../cluster/cluster-versions.ts";
import { CallingPeers } from "../../support/calling-peers.ts";
import { HandTicker } from "../../support/memory-group.ts";
import { outcomeOf } from "../../support/played-member.ts";

let ticker: HandTicker;
let peers: CallingPeers;
let leader: ClusterVersions;
let tooOld: string;

const membership = { addresses: () => new Map(["1", "2", "3"].map((id) => [id, ""])) };

const join = (id: string, newest: number): ClusterVersions =>
  new ClusterVersions(id, peers.join(id), newest, membership, (member) => member === tooOld);

beforeEach(() => {
  ticker = new HandTicker();
  peers = new CallingPeers(ticker);
  tooOld = "";
  leader = join("1", 5);
});

test("the common cluster version is the lowest that any member supports", async () => {
  join("2", 3);
  join("3", 4);
  expect(await outcomeOf(ticker, leader.common())).toBe(3);
});

test("the common cluster version is no higher than this node supports", async () => {
  join("2", 7);
  join("3", 6);
  expect(await outcomeOf(ticker, leader.common())).toBe(5);
});

test("there is no common cluster version if a member's release lacks the RPC", async () => {
  join("2", 5);
  peers.join("3");
  expect(await outcomeOf(ticker, leader.common())).toBe(null);
});

test("a running member that is too old to connect lacks every later version, and is not taken for absent", async () => {
  join("2", 5);
  tooOld = "3";
  expect([...((await outcomeOf(ticker, leader.limits())) as Map<string, number>).values()]).toEqual([
    5, 5, 1,
  ]);
});

test("there is no common cluster version while a member is unreachable", async () => {
  join("2", 5);
  expect(await outcomeOf(ticker, leader.common())).toBe(null);
});

test("a member is assumed to support only cluster version 1 until it reports a version", async () => {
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
