/** Tests that each cause of a shared subscription's backlog or losses has its own problem and remedy. */
import { expect, it } from "vitest";
import type { OverviewProblem } from "../../../src/services/overview/base/report.ts";
import { GroupEndings } from "../../../src/services/overview/health/group-endings.ts";
import { groupProblems } from "../../../src/services/overview/health/groups.ts";
import { HOUR_MS, SLOW } from "../../../src/services/overview/health/problems.ts";
import type { MachineOptions } from "../../../src/state-machine/machine.ts";
import { GROUP, World } from "../shared-subscriptions/world.ts";

const many = (topic: string): string[] => Array.from({ length: SLOW.messages + 10 }, () => topic);
const KEEP = { kind: "put-group", ...GROUP, workers: null, seek: null } as const;

class Watched extends World {
  readonly #endings = new GroupEndings(() => this.steady.machine);

  constructor(options: MachineOptions = {}) {
    super(options);
    this.#endings.step();
  }

  problems(mayName: (name: string) => boolean = () => true): OverviewProblem[] {
    const { shares, timeMs } = this.steady.machine;
    this.#endings.step();
    const asked = { nowMs: timeMs, endings: this.#endings, mayName };
    return [...groupProblems([...shares.byNumber.values()], new Map(), asked)];
  }

  kinds(): string[] {
    return this.problems().map(({ kind }) => kind);
  }

  crash(times: number): void {
    for (let at = 0; at < times; at += 1) {
      this.disconnect("a");
      this.wait(10_000);
      this.connect("a");
    }
  }
}

it("a slow group is advised to add workers, or to start those that are offline", () => {
  const world = new Watched();
  world.connect("a", { window: 1 });
  world.publish(many("x"));
  expect(world.problems()).toMatchObject([
    { kind: "slow_share", subject: "$share/g/t/#", remedy: expect.stringMatching(/^Add workers/) },
  ]);
  expect(world.problems()[0]?.cause).not.toContain("lost");
  world.disconnect("a");
  expect(world.problems()).toMatchObject([{ remedy: expect.stringMatching(/^Start its workers/) }]);
});

it("a backlog that waits for a permission is not slow, and its topics are not named", () => {
  const world = new Watched();
  world.access("deny", "a", "t/stolen");
  world.connect("a");
  world.publish(many("stolen"));
  expect(world.problems()).toMatchObject([
    { kind: "share_unauthorized", cause: expect.stringContaining("1,010") },
  ]);
  expect(JSON.stringify(world.problems())).not.toContain("stolen");
});

it("workers that crash on everything are reported until a message succeeds", () => {
  const world = new Watched();
  world.connect("a");
  world.publish(many("x"));
  world.crash(2);
  expect(world.kinds()).toEqual(["slow_share"]);
  world.crash(2);
  expect(world.problems()).toMatchObject([
    { kind: "share_failing", remedy: expect.stringContaining("`jangada share failing '$share/g/t/#'`") },
  ]);
  world.ack("a");
  expect(world.kinds()).toEqual(["slow_share"]);
});

it("one bad message among good ones is reported only once it is a dead letter", async () => {
  const world = new Watched();
  world.connect("a");
  const [bad = ""] = world.publish(["bad", ..."abcdefghijklmnopqrst"]);
  while (world.letters.length === 0) {
    expect(world.kinds()).toEqual([]);
    if (world.held("a").includes(bad)) world.crash(1);
    else world.ack("a");
    await world.lead();
  }
  expect(world.problems()).toMatchObject([{ kind: "dead_letters", topics: [world.group.deadTopic] }]);
  expect(JSON.stringify(world.problems(() => false))).not.toContain("$share");
});

it("a group that ended with a backlog is reported for an hour, even if its worker returns at once", () => {
  const world = new Watched();
  world.connect("a", { isClean: true });
  world.publish(["x", "y"]);
  world.disconnect("a");
  world.connect("a", { isClean: true });
  expect(world.problems()).toMatchObject([
    {
      kind: "share_ended",
      cause: expect.stringContaining("dropped 2 messages"),
      remedy: expect.stringContaining("`jangada share add '$share/g/t/#'`"),
    },
  ]);
  world.wait(HOUR_MS);
  expect(world.kinds()).toEqual([]);
  world.publish(["z"]);
  world.disconnect("a");
  expect(world.kinds()).toEqual(["share_ended"]);
  world.apply(KEEP);
  expect(world.kinds()).toEqual([]);
});

it("a permanent group without workers is reported once it has a backlog, and not after its removal", () => {
  const world = new Watched();
  world.apply(KEEP);
  expect(world.kinds()).toEqual([]);
  world.publish(many("x"));
  expect(world.kinds()).toEqual(["share_without_workers"]);
  world.apply({ kind: "delete-group", group: world.group.number });
  expect(world.kinds()).toEqual([]);
});

it("a short backlog is reported once all workers have been offline for five minutes", () => {
  const world = new Watched();
  world.connect("a");
  world.disconnect("a");
  world.publish(["x"]);
  expect(world.kinds()).toEqual([]);
  world.wait(6 * 60_000);
  expect(world.kinds()).toEqual(["share_without_workers"]);
});

it.each([
  ["its backlog", false, ["share_lost"]],
  ["the start of a replay", true, []],
])("retention that removes %s gives the problems %j", async (_, isReplay, kinds) => {
  const world = new Watched({ sharedWindowMax: 2 });
  world.apply(KEEP);
  world.publish([..."abcdefgh"]);
  if (isReplay) world.apply({ ...KEEP, seek: { after: 0, messages: 8 } });
  world.trim(world.messages[4]!.position);
  world.connect("a");
  await world.lead();
  expect(world.kinds()).toEqual(kinds);
  world.wait(HOUR_MS);
  expect(world.kinds()).toEqual([]);
});

it("five groups are named for each kind, and the others are counted", () => {
  const world = new Watched();
  for (const share of "abcdefg") world.apply({ ...KEEP, share: `${share}\`` });
  world.publish(["x"]);
  const problems = world.problems();
  expect(problems).toHaveLength(5);
  expect(problems.at(-1)?.cause).toContain("The same goes for 2 more groups");
  expect(problems[0]?.remedy.split("`")).toHaveLength(5);
});

it("a worker that holds up messages beside an idle one is named after a minute, in place of the advice to add workers", () => {
  const world = new Watched();
  world.apply({ kind: "set-share", name: GROUP.share, order: "topic", levels: 0 });
  world.connect("a", { window: 1 });
  world.publish(many("x"));
  world.connect("b");
  world.wait(59_000);
  expect(world.kinds()).toEqual(["slow_share"]);
  world.wait(1_000);
  expect(world.problems()).toMatchObject([
    { kind: "share_worker_stalled", cause: expect.stringContaining("the worker a holds 1 message") },
  ]);
});

it("a worker with one long job, which holds up nothing, is no problem", () => {
  const world = new Watched();
  for (const worker of ["a", "b"]) world.connect(worker);
  world.publish(["x"]);
  world.wait(600_000);
  expect(world.kinds()).toEqual([]);
});
