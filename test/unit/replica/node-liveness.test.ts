import { beforeEach, describe, expect, it } from "vitest";
import type { ErrorCode } from "../../../src/base/errors.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { type LiveNode, NodeLiveness } from "../../../src/replica/maintenance/node-liveness.ts";
import type { Done } from "../../../src/replica/submitting/batch.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { ManualClock } from "../../support/manual-clock.ts";

describe("the tracking of live nodes and due timers", () => {
  let clock: ManualClock;
  let submitted: Command[];
  /** The callbacks of submitted commands, whose outcome the test decides. */
  let waiting: Done[];
  let refusals: ErrorCode[];
  let up: LiveNode[];
  let alive: Set<string>;
  let isLeader: boolean;
  let dueMs: number;
  let liveness: NodeLiveness;

  const nodeUp = (node: string, mqtt = ""): LiveNode => ({ node, incarnation: 7, mqtt });

  beforeEach(() => {
    clock = new ManualClock();
    submitted = [];
    waiting = [];
    refusals = [];
    up = [nodeUp("1"), nodeUp("2"), nodeUp("3")];
    alive = new Set(["2", "3"]);
    isLeader = true;
    dueMs = 0;
    liveness = new NodeLiveness({
      nodeId: "1",
      submit: (command, done) => {
        submitted.push(command);
        const code = refusals.shift();
        if (code === undefined) waiting.push(done);
        else done({ kind: "failed", code });
      },
      nodesUp: () => up,
      nextDueMs: () => dueMs,
      isLeader: () => isLeader,
      isAlive: (node) => alive.has(node),
      goneAfterMs: 1_000,
      clock,
      logger: silentLogger,
    });
  });

  const settle = (): void => {
    for (const done of waiting.splice(0)) done({ kind: "done" });
  };
  const kinds = (): string[] => submitted.map(({ kind }) => kind);

  it("on a single node, sleeps until the next timer that an applied entry has set", () => {
    up = [nodeUp("1")];
    liveness.start();
    clock.advance(250);
    dueMs = clock.nowMs() + 2_000;
    liveness.applied();
    clock.advance(250);
    expect([kinds(), clock.nextTimerMs]).toEqual([[], 1_750]);
    clock.advance(1_750);
    expect(kinds()).toEqual(["tick"]);
  });

  describe("failure detection", () => {
    beforeEach(() => liveness.start());

    it("declares a worker down together with its member, even if the worker is still reported alive", () => {
      up.push(nodeUp("worker-3-1-abcdef"), nodeUp("worker-1-1-abcdef"));
      alive = new Set(["2", "worker-3-1-abcdef", "worker-1-1-abcdef"]);
      clock.advance(1_500);
      expect(submitted).toMatchObject([{ node: "3" }, { node: "worker-3-1-abcdef" }]);
    });

    it("declares a node down once, a second after it was last seen alive", () => {
      alive.delete("3");
      clock.advance(1_000);
      expect(submitted).toEqual([]);
      clock.advance(500);
      expect(submitted).toEqual([{ kind: "node-down", node: "3", incarnation: 7 }]);
    });

    it("proposes node-down again only if the first one had no effect", () => {
      alive.delete("3");
      clock.advance(5_000);
      expect(kinds()).toEqual(["node-down"]);
      settle();
      clock.advance(250);
      expect(kinds()).toEqual(["node-down", "node-down"]);
      settle();
      up = [nodeUp("1"), nodeUp("2")];
      clock.advance(5_000);
      expect(kinds()).toEqual(["node-down", "node-down"]);
    });

    it("restarts the timeout when the node is heard from again", () => {
      alive.delete("3");
      clock.advance(750);
      alive.add("3");
      clock.advance(250);
      alive.delete("3");
      clock.advance(1_000);
      expect(submitted).toEqual([]);
    });

    it("runs only on the leader, and counts from the start of its leadership", () => {
      isLeader = false;
      alive.clear();
      clock.advance(10_000);
      expect(submitted).toEqual([]);
      isLeader = true;
      clock.advance(1_000);
      expect(submitted).toEqual([]);
      clock.advance(500);
      expect(kinds()).toEqual(["node-down", "node-down"]);
    });

    it("never declares its own node down", () => {
      up = [nodeUp("1")];
      clock.advance(10_000);
      expect(submitted).toEqual([]);
    });
  });

  describe("the tick command that fires due timers", () => {
    beforeEach(() => liveness.start());

    it("is proposed when a timer is due, one at a time", () => {
      dueMs = clock.nowMs() + 1_000;
      clock.advance(999);
      expect(submitted).toEqual([]);
      clock.advance(251);
      expect(kinds()).toEqual(["tick"]);
      clock.advance(1_000);
      expect(kinds()).toEqual(["tick"]);
      dueMs = 0;
      settle();
      clock.advance(1_000);
      expect(kinds()).toEqual(["tick"]);
    });

    it("is proposed at the exact due time, not at the next periodic check", () => {
      dueMs = clock.nowMs() + 1_010;
      clock.advance(1_009);
      expect(submitted).toEqual([]);
      clock.advance(1);
      expect(kinds()).toEqual(["tick"]);
    });

    it("is proposed sooner when an applied entry sets an earlier timer", () => {
      dueMs = clock.nowMs() + 200;
      liveness.applied();
      dueMs = clock.nowMs() + 30;
      liveness.applied();
      clock.advance(30);
      expect(kinds()).toEqual(["tick"]);
    });

    it("is proposed every 10 ms while a backlog of timers is due", () => {
      dueMs = 1;
      liveness.applied();
      for (let round = 1; round <= 5; round += 1) {
        settle();
        liveness.applied();
        clock.advance(9);
        expect(submitted).toHaveLength(round);
        clock.advance(1);
      }
      expect(submitted).toHaveLength(6);
    });

    it("is retried after one period if it is rejected", () => {
      refusals = ["no_leader"];
      dueMs = 1;
      liveness.applied();
      clock.advance(249);
      expect(kinds()).toEqual(["tick"]);
      clock.advance(1);
      expect(kinds()).toEqual(["tick", "tick"]);
    });

    it("is never proposed by a follower", () => {
      isLeader = false;
      dueMs = 1;
      clock.advance(1_000);
      expect(submitted).toEqual([]);
    });
  });

  describe("the node-up announcement", () => {
    it("is retried until it is applied", async () => {
      refusals = ["no_leader", "overloaded"];
      const told = liveness.announce("h:1");
      clock.advance(500);
      expect(submitted).toEqual(Array.from({ length: 3 }, () => ({ kind: "node-up", mqtt: "h:1" })));
      settle();
      await expect(told).resolves.toBeNull();
    });

    it("returns disk_full without waiting, and is retried in the background", async () => {
      refusals = ["disk_full"];
      await expect(liveness.announce("")).resolves.toBe("disk_full");
      clock.advance(250);
      expect(kinds()).toEqual(["node-up", "node-up"]);
    });

    it("is not retried after a stop", async () => {
      refusals = ["no_leader"];
      const told = liveness.announce("");
      liveness.stop();
      clock.advance(10_000);
      await expect(told).resolves.toBe("shutting_down");
      expect(kinds()).toEqual(["node-up"]);
    });
  });

  it("finds the MQTT address of another live node, or null if there is none", () => {
    up = [nodeUp("1", "a:1"), nodeUp("2"), nodeUp("3", "c:3"), nodeUp("4", "d:4")];
    alive = new Set(["1", "2", "4"]);
    expect(liveness.otherNode()).toBe("d:4");
    alive = new Set(["2"]);
    expect(liveness.otherNode()).toBeNull();
  });
});
