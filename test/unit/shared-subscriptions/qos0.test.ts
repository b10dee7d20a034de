/** Tests that a group which an operator has created collects QoS 0 messages. */
import { expect, it } from "vitest";
import { GROUP, World } from "./world.ts";

const KEEP = { kind: "put-group", ...GROUP, workers: null, seek: null } as const;
const times = (count: number): string[] => Array.from({ length: count }, () => "x");

/** Lets the worker `a` finish the backlog, and returns the payloads in the order in which it got them. */
async function drained(world: World, meanwhile = (): unknown => undefined): Promise<string[]> {
  const got: string[] = [];
  world.onAssigned = (_, item) => got.push(world.payloadOf(item));
  world.connect("a", { window: 2 });
  meanwhile();
  do await world.lead();
  while (world.ack("a").length > 0);
  return got;
}

it.each([
  [null, 4],
  [0, 4],
  [0, 100],
])("messages of any QoS wait, and arrive in order (order %s, queue %i)", async (levels, sharedWindowMax) => {
  const world = new World({ sharedWindowMax }, levels);
  world.apply(KEEP);
  const all = [...world.publish(times(20), 0), ...world.publish(times(2)), ...world.publish(times(3), 0)];
  world.restart();
  expect(await drained(world, () => all.push(...world.publish(["x"], 0)))).toEqual(all);
  expect(Object.values(world.group.outcomes.dropped)).toEqual([0, 0, 0, 0, 0]);
});

it("QoS 0 messages from before the group was made permanent stay out of its backlog on disk", async () => {
  const world = new World({ sharedWindowMax: 2 });
  world.connect("a");
  world.disconnect("a");
  const before = world.publish(times(5));
  world.publish(["x"], 0);
  world.apply(KEEP);
  const after = world.publish(times(2), 0);
  expect(await drained(world)).toEqual([...before, ...after]);
});

it("at cluster version 12, they are dropped", () => {
  const world = new World({}, null, 12);
  world.apply(KEEP);
  world.publish(times(20), 0);
  expect([world.group.waiting, world.group.outcomes.dropped.noWorker]).toEqual([0, 20]);
});
