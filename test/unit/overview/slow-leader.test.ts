/** Tests when a leader with a slow disk transfers leadership, and to which member. */
import { describe, expect, it, test, vi } from "vitest";
import { SlowLeader, successorOf } from "../../../src/services/slow-leader.js";
import { ManualClock } from "../../support/manual-clock.js";
import { turnOfLoop } from "../../support/memory-group.js";
import { disk, type Faults, idsOf, viewsOf } from "./member-views.js";

const writing = (typicalMs: number | null) => disk({ typicalMs });
const SLOW = writing(600);

test.each<[string, number, Faults, string | undefined]>([
  ["the fastest voter takes over", 3, { views: { 2: writing(9), 3: writing(3) } }, "3"],
  ["nothing moves when all disks are slow", 3, { views: { 2: writing(120), 3: writing(120) } }, undefined],
  ["nothing moves when the quorum needs a slow disk anyway", 3, { views: { 2: SLOW } }, undefined],
  ["nothing moves while a follower of three is down", 3, { down: ["2"] }, undefined],
  ["nothing moves between two members", 2, {}, undefined],
  ["five members move despite one slow follower", 5, { views: { 2: SLOW } }, "3"],
  [
    "a disk that is not four times faster does not count",
    3,
    { views: { 1: writing(150), 2: writing(50), 3: writing(50) } },
    undefined,
  ],
  ["a disk without enough writes does not count", 3, { views: { 2: writing(null) } }, undefined],
  ["a hung disk does not count, however fast it was", 3, { views: { 2: disk({ hungMs: 1e4 }) } }, undefined],
  ["a member of an older release does not count", 3, { views: { 2: null } }, undefined],
  ["a member that handed over within the hour is skipped", 3, { views: { 2: { handedOverMs: 3e6 } } }, "3"],
  ["a member that handed over long ago may lead again", 3, { views: { 2: { handedOverMs: 4e6 } } }, "2"],
  ["a member that is starting is skipped", 3, { views: { 2: { runningMs: 1, starting: "waiting" } } }, "3"],
  ["nothing moves if it would cut off a member", 3, { cut: ["2-3"] }, undefined],
])("a leader with a slow disk picks a successor: %s", (_title, count, faults, expected) => {
  const views = viewsOf(count, { ...faults, views: { 1: SLOW, ...faults.views } });
  expect(successorOf("1", idsOf(count), views, () => true)).toBe(expected);
});

it("a member that is catching up is not chosen as the successor", () => {
  expect(successorOf("1", idsOf(3), viewsOf(3, { views: { 1: SLOW } }), (id) => id !== "2")).toBe("3");
});

describe("a leader with a slow disk", () => {
  function leader(slowForMs: number) {
    const clock = new ManualClock();
    const transfer = vi.fn(() => Promise.reject(new Error("timeout")));
    const views = vi.fn(async () => viewsOf(3, { views: { 1: SLOW } }));
    const raft = {
      isLeader: true,
      isOnlyMember: false,
      status: () => ({ voters: idsOf(3) }),
      diskHealth: { slowForMs, condition: () => SLOW.disk },
      changes: { transfer },
      catchUps: { of: () => undefined },
    };
    new SlowLeader({ nodeId: "1", raft: raft as never, views, clock, logger: { warn: vi.fn() } }).start();
    const pass = async (seconds: number) => {
      for (let second = 0; second < seconds; second += 1) {
        clock.advance(1_000);
        await turnOfLoop();
      }
    };
    return { transfer, views, pass };
  }

  it("does not query the other members while its disk has been slow for less than ten seconds", async () => {
    const { views, pass } = leader(9_000);
    await pass(60);
    expect(views).not.toHaveBeenCalled();
  });

  it("repeats a failed handover only once a minute", async () => {
    const { transfer, pass } = leader(10_000);
    await pass(64);
    expect(transfer.mock.calls).toEqual([["2"]]);
    await pass(1);
    expect(transfer).toHaveBeenCalledTimes(2);
  });
});
