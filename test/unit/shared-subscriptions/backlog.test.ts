/** Tests a shared subscription's backlog on disk, its dead letters, and what operators do with both. */
import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { createMessage } from "../../../src/state-machine/message.ts";
import { open, subscribe } from "../state-machine/session-script.ts";
import { loginOf } from "../state-machine/user-script.ts";
import { GROUP, World } from "./world.ts";

const topics = (count: number, kinds = count): string[] =>
  Array.from({ length: count }, (_, at) => String(at % kinds));
const put = (changes: Partial<Extract<Command, { kind: "put-group" }>> = {}): Command => ({
  kind: "put-group",
  ...GROUP,
  workers: null,
  seek: null,
  ...changes,
});

/** Lets the leader and one worker work until that gets nothing more, and returns what it got. */
async function drain(world: World, worker: string): Promise<string[]> {
  const processed: string[] = [];
  for (await world.lead(); world.held(worker).length > 0; await world.lead())
    processed.push(...world.ack(worker));
  return processed;
}

function refuseAll(world: World, worker: string): void {
  const done = world.session(worker)!.shared.map(({ position }) => position);
  world.report(worker, { done, setAside: done.map((position) => ({ position, reason: "no" })) });
}

it("a stalled worker of an ordered group holds up only its own keys, however long their backlog", async () => {
  const world = new World({ sharedWindowMax: 20 }, 0);
  world.connect("a", { window: 1 });
  world.connect("b");
  const published = world.publish(topics(600, 12));
  const ofB = await drain(world, "b");
  const keys = new Set(ofB.map((it) => it.split(":")[0]));
  expect(ofB.length).toBe(50 * keys.size);
  expect(world.group.queue.backlog.size).toBeLessThanOrEqual(30);
  world.restart();
  expect([...ofB, ...(await drain(world, "a"))].sort()).toEqual(published.sort());
});

it("a denied topic keeps only its own history, and no memory for its messages", async () => {
  const world = new World();
  world.connect("a");
  world.access("deny", "a", "t/0");
  world.publish(topics(300, 3));
  await drain(world, "a");
  expect([world.group.waiting, world.group.unreadable, world.group.queue.backlog.size]).toEqual([
    100, 100, 0,
  ]);
  expect([...world.steady.machine.shares.cursors()]).toMatchObject([{ filter: "t/0", position: 1 }]);
  world.apply({ kind: "delete-topic", topic: "t/0" });
  expect([world.group.waiting, world.group.outcomes.dropped.undeliverable]).toEqual([0, 100]);
});

it("messages that retention removes from the backlog are counted", async () => {
  const world = new World({ sharedWindowMax: 1 });
  world.connect("a", { window: 1 });
  const published = world.publish(topics(20));
  const [first, second] = world.messages;
  world.trim(12);
  world.messages.unshift(first!, second!);
  expect(await drain(world, "a")).toEqual([...published.slice(0, 2), ...published.slice(12)]);
  expect([world.group.waiting, world.group.outcomes.dropped.backlogFull]).toEqual([0, 10]);
});

it("a new worker needs a grant for the whole filter, and must be named if any are", () => {
  const world = new World();
  const changes = [
    { op: "revoke", to: "c", right: "read", filter: "#" },
    { op: "grant", to: "c", right: "read", filter: "t/c" },
  ] as const;
  world.apply({ kind: "change-access", changes });
  world.connect("c");
  expect(world.session("c")?.memberships).toEqual([]);
  world.connect("b");
  world.apply(put({ workers: ["a"] }));
  const published = world.publish(topics(3));
  expect(world.held("b")).toEqual([]);
  const { number, epoch } = world.session("b")!;
  expect(world.apply(subscribe(number, epoch, GROUP)).results).toMatchObject([
    { subscriptions: [{ refused: "not_authorized" }] },
  ]);
  world.connect("a");
  expect(world.held("a")).toEqual(published);
});

it("a created group collects without workers until it is removed, which is counted", () => {
  const world = new World();
  world.apply(put());
  world.connect("a", { isClean: true });
  world.publish(topics(5));
  world.disconnect("a");
  world.restart();
  expect([world.group.waiting, world.group.ended]).toEqual([5, null]);
  const remove: Command = { kind: "delete-group", group: world.group.number };
  world.apply(remove);
  world.publish(topics(5));
  world.restart();
  expect([world.group.ended?.reason, world.group.waiting, world.group.outcomes.dropped.workerLeft]).toEqual([
    "removed",
    0,
    5,
  ]);
  world.apply(remove);
  world.restart();
  expect(world.group).toBeUndefined();
});

it.each([0, 1])(
  "a seek replays messages of any QoS in order to a worker with QoS %i, a window at a time",
  async (qos) => {
    const world = new World({ sharedWindowMax: 4 }, 0);
    world.publish(topics(3));
    const wanted = [...world.publish(topics(10, 1), 0), ...world.publish(topics(10, 1), 1)];
    world.connect("a", { qos, window: 3 });
    world.apply(put({ seek: { after: 3, messages: 25 } }));
    await world.lead();
    world.restart();
    expect(world.held("a")).toEqual(wanted.slice(0, 3));
    wanted.push(...world.publish(topics(2, 1)));
    expect(await drain(world, "a")).toEqual(wanted);
    expect([world.group.waiting, Object.values(world.group.outcomes.dropped)]).toEqual([0, [0, 0, 0, 0, 0]]);
  },
);

it("a message that is in flight at a seek is replayed in its place too", async () => {
  const world = new World({}, 0);
  world.connect("a");
  const published = world.publish(topics(3, 1));
  world.ack("a", published.slice(0, 2));
  world.apply(put({ seek: { after: 0, messages: 3 } }));
  expect(await drain(world, "a")).toEqual([published[2], ...published]);
});

it("redriven dead letters go only to a worker that may read their original topic, and outlive the group", async () => {
  const world = new World();
  world.connect("a", { isClean: true });
  const published = world.publish(topics(2));
  refuseAll(world, "a");
  await world.lead();
  world.access("deny", "a", "t/0");
  const redrive: Command = {
    kind: "steer-group",
    group: world.group.number,
    action: "redrive",
    target: "letters",
  };
  world.apply(redrive);
  expect(await drain(world, "a")).toEqual([published[1]]);
  world.disconnect("a");
  await world.lead();
  world.restart();
  expect([world.group.outcomes.dead?.counts.dead, world.apply(redrive).results[0]?.kind]).toEqual([
    1,
    "failed",
  ]);
  world.connect("b");
  world.apply(redrive);
  expect(await drain(world, "b")).toEqual([published[0]]);
});

it("each group has its own topic of dead letters, and those of dead letters go to no group", async () => {
  const world = new World();
  world.connect("a", { shares: [GROUP, { ...GROUP, filter: "t/+" }] });
  world.apply({
    kind: "change-access",
    changes: [{ op: "grant", to: "b", right: "read", filter: "$dead/#" }],
  });
  world.connect("b", { shares: [{ share: "g", filter: "$dead/#" }] });
  const groups = [...world.steady.machine.shares.byNumber.values()];
  expect(groups.map(({ deadTopic }) => deadTopic)).toEqual([
    "$dead/$share/g/1",
    "$dead/$share/g/2",
    "$dead/$share/g/3/final",
  ]);
  world.publish(["0"]);
  refuseAll(world, "a");
  await world.lead();
  const [{ position, source } = { position: 0, source: 0 }] = world.session("b")!.shared;
  world.report("b", { source, done: [position], setAside: [{ position, reason: "no" }] });
  world.submit([
    { kind: "bury-group", group: source, position, letter: createMessage({ payload: Buffer.from("again") }) },
  ]);
  expect([world.letters.length, world.held("b"), groups[2]?.waiting]).toEqual([2, [], 0]);
});

it("only the groups that ended last are remembered", () => {
  const world = new World();
  const names = Array.from({ length: limits.endedSharesMax + 5 }, (_, at) => ({
    share: `g${at}`,
    filter: "t/#",
  }));
  world.apply(open("a", { identity: loginOf("a") }), subscribe(1, 1, ...names));
  world.publish(["0"]);
  world.apply({ kind: "displace-session", clientId: "a", forget: true });
  world.restart();
  const { shares } = world.steady.machine;
  expect([shares.size, shares.byNumber.size, shares.find("g4", "t/#")]).toEqual([
    0,
    limits.endedSharesMax,
    undefined,
  ]);
  expect(shares.find("g5", "t/#")).toMatchObject({ ended: { reason: "session_removed" } });
});
