/** Tests a leader whose only follower gets no heartbeats, as when a backlog fills a slow link. */
import { expect, onTestFinished, test } from "vitest";
import { LIMITS, leads, type Member, MemoryGroup } from "../../support/memory-group.ts";
import { MemoryNetwork } from "../../support/memory-transport.ts";

const TIMEOUT = LIMITS.electionTicks;

/** Holds up the leader's messages for `ticks`, while `bytesPerTick` of an append arrive. Returns whether it still leads. */
async function leadsAfter(ticks: number, bytesPerTick: number): Promise<boolean> {
  let bytes = 0;
  const network = new MemoryNetwork();
  const join = network.join.bind(network);
  network.join = (id) => Object.assign(join(id), { receivedEntryBytes: () => bytes });
  const group = new MemoryGroup(network);
  onTestFinished(() => group.stop());
  const members = ["1", "2"].map((id) => group.member(id, ["1", "2"]));
  for (const member of members) await member.start();
  await group.until(() => members.some(({ node }) => node.changes.isFounded), "the group is founded");
  await group.pass(5);
  const leader = members.find(leads) as Member;
  network.drops = (from) => from === leader.id;
  for (let tick = 0; tick < ticks; tick += 1) {
    bytes += bytesPerTick;
    await group.pass(1);
  }
  return leads(leader);
}

test("a leader stays while its follower receives an append instead of heartbeats", async () => {
  expect(await leadsAfter(3 * TIMEOUT, 6_000)).toBe(true);
});

test("a leader steps down if its follower receives only pings", async () => {
  expect(await leadsAfter(3 * TIMEOUT, 20)).toBe(false);
});

test("an append does not replace the heartbeats for ever", async () => {
  expect(await leadsAfter(6 * TIMEOUT, 6_000)).toBe(false);
});
