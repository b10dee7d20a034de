/** Tests how a shared subscription finds the messages that crash its workers, and spares the others. */
import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { GROUP, World } from "./world.ts";

const topics = (count: number): string[] => Array.from({ length: count }, (_, at) => String(at));

function crash(world: World, worker: string, options: Parameters<World["connect"]>[1] = {}): void {
  world.disconnect(worker);
  world.restart();
  world.connect(worker, options);
}

/** Returns a world in which the worker `a` has `count` messages in flight. */
function busyWorld(count: number, levels: number | null = null): [World, string[]] {
  const world = new World({}, levels);
  world.connect("a");
  return [world, world.publish(topics(count))];
}

it("after one disconnect, all messages are delivered again at once and in order", () => {
  const [world, payloads] = busyWorld(100);
  crash(world, "a");
  expect(world.held("a")).toEqual(payloads);
});

it("after two, they are delivered one at a time, and new ones wait", () => {
  const [world, payloads] = busyWorld(3);
  crash(world, "a");
  crash(world, "a");
  const later = world.publish(["x", "y"]);
  expect([1, 2, 3, 4].map(() => world.ack("a"))).toEqual([...payloads.map((it) => [it]), later]);
});

it("a connection that takes the session over counts as a disconnect", () => {
  const [world, payloads] = busyWorld(3);
  world.connect("a");
  world.connect("a");
  expect(world.held("a")).toEqual(payloads.slice(0, 1));
});

it("a node's death or an operator's kick does not count", () => {
  const [world, payloads] = busyWorld(3);
  for (let times = 0; times < 2; times += 1) {
    world.apply({ kind: "displace-session", clientId: "a", forget: false });
    world.connect("a");
    world.apply({ kind: "node-down", node: "1", incarnation: 1 });
    world.connect("a");
  }
  expect(world.held("a")).toEqual(payloads);
});

it("a message is set aside at its third disconnect alone, with successes in between", async () => {
  const [world, [bad]] = busyWorld(1);
  for (let times = 0; times < 3; times += 1) {
    expect([world.held("a").includes(bad!), world.letters]).toEqual([true, []]);
    crash(world, "a");
    world.ack("a", world.publish(["other"]));
    await world.lead();
  }
  expect([world.letters, world.held("a"), world.group.waiting]).toEqual([[bad], [], 0]);
});

it("without a success it is tried again after a rest, and never set aside", async () => {
  const [world, payloads] = busyWorld(1);
  crash(world, "a");
  for (let times = 0; times < 10; times += 1) {
    crash(world, "a");
    expect(world.held("a")).toEqual([]);
    expect(world.steady.machine.nextDueMs()).toBe(world.steady.timeMs + limits.sharedRestMs);
    world.wait(limits.sharedRestMs);
    expect(world.held("a")).toEqual(payloads);
  }
  await world.lead();
  expect(world.letters).toEqual([]);
});

it("acknowledgements of messages from before an outage are no successes", async () => {
  const world = new World();
  world.connect("b", { window: 5 });
  const earlier = world.publish(topics(5));
  world.connect("a");
  world.publish(["x"]);
  for (const payload of earlier) {
    world.report("b", { window: 0 });
    crash(world, "a");
    world.ack("b", [payload]);
    world.wait(limits.sharedRestMs);
  }
  await world.lead();
  expect([world.letters, world.held("a")]).toEqual([[], ["x:5"]]);
});

it("one broken worker makes no dead letter beside a healthy one, however fast it restarts", async () => {
  const world = new World({}, 0);
  world.connect("a");
  world.connect("b");
  const published = world.publish(topics(10));
  expect(world.held("a").length).toBeGreaterThan(1);
  const processed: string[] = [];
  for (let times = 0; times < 60; times += 1) {
    // A takeover leaves no moment in which the broken worker's keys belong to the other.
    world.connect("a");
    world.publish([published.find((it) => processed.includes(it))?.split(":")[0] ?? "0"]);
    processed.push(...world.ack("b"));
    world.wait(limits.sharedRestMs);
    await world.lead();
  }
  expect(world.letters).toEqual([]);
  expect(published.filter((it) => !processed.includes(it))).toEqual([]);
});

it("a worker of two groups gets nothing from one while it has a suspect of the other", () => {
  const world = new World();
  const shares = [GROUP, { share: "h", filter: "t/second" }];
  world.connect("a", { shares });
  const [suspect] = world.publish(["first", "first"]);
  crash(world, "a", { shares });
  crash(world, "a", { shares });
  const [both] = world.publish(["second"]);
  expect(world.ack("a")).toEqual([suspect]);
  world.ack("a");
  expect(world.held("a")).toEqual([both, both]);
});

it.each([200, 900, 1_000, 3_000])(
  "256 suspects delay a worker that acknowledges every %i ms by less than half a minute",
  (periodMs) => {
    const [world] = busyWorld(256);
    crash(world, "a");
    crash(world, "a");
    let elapsedMs = 0;
    for (; world.held("a").length > 0; elapsedMs += periodMs) {
      world.wait(periodMs);
      world.ack("a");
    }
    expect(elapsedMs).toBeLessThan(30_000);
  },
);

it("a worker that acknowledges only every ten seconds gets through 256 suspects in five rounds", () => {
  const [world] = busyWorld(256);
  crash(world, "a");
  crash(world, "a");
  const rounds = [1, 2, 3, 4, 5].map(() => {
    world.wait(10_000);
    return world.ack("a").length;
  });
  expect(rounds).toEqual([1, 4, 16, 64, 171]);
});

it("a suspect that a worker never acknowledges holds up the others for two minutes at most", () => {
  const [world, payloads] = busyWorld(3);
  crash(world, "a");
  crash(world, "a");
  world.wait(limits.sharedTrialMsMax);
  const later = world.publish(["x"]);
  expect(world.held("a")).toEqual([...payloads, ...later]);
});

it("a failing key with more messages than the queue holds does not keep the others from succeeding", async () => {
  const world = new World({ sharedWindowMax: 8 }, 0);
  world.connect("a");
  world.disconnect("a");
  const [bad, ...rest] = world.publish([...Array(40).fill("hot"), ...topics(8)]);
  const processed: string[] = [];
  let crashes = 0;
  world.connect("a");
  for (let times = 0; times < 100; times += 1) {
    await world.lead();
    if (!world.held("a").includes(bad!)) processed.push(...world.ack("a"));
    else if (++crashes > 0) crash(world, "a");
  }
  expect([world.letters, processed.toSorted()]).toEqual([[bad], rest.toSorted()]);
  expect(crashes).toBeLessThanOrEqual(5);
});

it("an operator can discard the only key's failing message, which nothing else can prove guilty", () => {
  const world = new World({}, 0);
  world.connect("a");
  const [, ...rest] = world.publish(["x", "x"]);
  for (let times = 0; times < 3; times += 1) crash(world, "a");
  const [{ position } = { position: 0 }] = world.group.outcomes.suspects.heldBack();
  world.apply({ kind: "steer-group", group: world.group.number, action: "discard", target: position });
  expect([world.held("a"), world.group.outcomes.dropped.undeliverable]).toEqual([rest, 1]);
});

it("the QoS 2 messages of a session that ends become dead letters, and go to no other worker", async () => {
  const world = new World();
  world.connect("a", { qos: 2, isClean: true });
  const payloads = world.publish(topics(2), 2);
  world.connect("b", { qos: 2 });
  world.disconnect("a");
  await world.lead();
  expect([world.letters, world.held("b")]).toEqual([payloads, []]);
});

it("a QoS 2 message that crashes its only worker is isolated too, and its delivery ends with PUBREL", async () => {
  const world = new World({}, 0);
  world.connect("a", { qos: 2 });
  const [bad, ...others] = world.publish(topics(10), 2);
  const processed: string[] = [];
  let crashes = 0;
  for (let times = 0; times < 30 && world.group.outcomes.dead === null; times += 1) {
    if (!world.held("a").includes(bad!)) processed.push(...world.ack("a"));
    else if (++crashes > 0) crash(world, "a", { qos: 2 });
  }
  expect(world.session("a")?.shared).toMatchObject([{ position: 1, received: true }]);
  world.ack("a", [bad!]);
  await world.lead();
  while (world.held("a").length > 0) processed.push(...world.ack("a"));
  expect([crashes, world.letters, processed]).toEqual([5, [bad], others]);
});

it("QoS 2 suspects go to no other worker, and become dead letters if their session ends", async () => {
  const world = new World();
  world.connect("a", { qos: 2 });
  const payloads = world.publish(topics(3), 2);
  crash(world, "a", { qos: 2 });
  world.disconnect("a");
  world.connect("b", { qos: 2 });
  world.wait(limits.sharedTrialMsMax);
  world.restart();
  expect([world.held("b"), world.group.waiting]).toEqual([[], 3]);
  world.apply({ kind: "displace-session", clientId: "a", forget: true });
  await world.lead();
  expect([world.letters, world.held("b"), world.group.waiting]).toEqual([payloads, [], 0]);
});

it("messages that a resuming QoS 2 worker may no longer read wait for it, in order", () => {
  const world = new World({}, 0);
  world.connect("a", { qos: 2 });
  const denied = [...world.publish(["x"], 1), ...world.publish(["x"], 2)];
  const other = world.publish(["y"], 2);
  world.disconnect("a");
  world.access("deny", "a", "t/x");
  world.connect("a", { qos: 2 });
  expect([world.ack("a"), world.held("a")]).toEqual([other, []]);
  world.restart();
  world.access("undeny", "a", "t/x");
  expect([...world.ack("a"), ...world.ack("a")]).toEqual(denied);
});
