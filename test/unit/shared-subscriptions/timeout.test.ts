/** Tests which workers a shared subscription's timeout disconnects. */
import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { GROUP, World } from "./world.ts";

const TIMEOUT_MS = limits.sharedTimeoutMs;
const KEEP = { kind: "put-group", ...GROUP, workers: null, seek: null } as const;

const isConnected = (world: World): boolean => Boolean(world.session("a")?.owner);

/** Gives the worker `a` three messages, and then connects `b`, which is idle. */
function besideIdle(world = new World()): World {
  world.connect("a");
  world.publish(["x", "y", "z"]);
  world.connect("b");
  return world;
}

it.each([null, 0])("a worker that hangs loses its messages after 30 minutes (order %s)", (levels) => {
  const world = besideIdle(new World({}, levels));
  world.restart();
  world.wait(1_799_000);
  expect(world.held("b")).toEqual([]);
  world.wait(1_000);
  expect([isConnected(world), world.held("b")]).toEqual([false, ["x:0", "y:1", "z:2"]]);
});

it("a message that goes straight to a worker sets the timer", () => {
  const world = new World();
  for (const worker of ["a", "b"]) world.connect(worker);
  world.publish(["x"]);
  world.wait(TIMEOUT_MS);
  expect(world.held("b")).toEqual(["x:0"]);
});

it("each acknowledgement starts the timeout again", () => {
  const world = besideIdle();
  world.wait(TIMEOUT_MS - 1_000);
  world.ack("a", ["y:1"]);
  world.wait(TIMEOUT_MS - 1_000);
  expect(isConnected(world)).toBe(true);
  world.wait(1_000);
  expect(isConnected(world)).toBe(false);
});

it("a worker is disconnected only once another is idle", () => {
  const world = new World();
  world.connect("a");
  world.publish(["x"]);
  world.wait(2 * TIMEOUT_MS);
  expect(isConnected(world)).toBe(true);
  world.connect("b");
  expect(world.held("b")).toEqual(["x:0"]);
});

it("an idle worker that may not read the messages does not count", () => {
  const world = new World();
  world.access("deny", "b", "t/+");
  besideIdle(world).wait(TIMEOUT_MS);
  expect(isConnected(world)).toBe(true);
});

it("QoS 0 messages that are sent to a worker do not excuse its missing acknowledgement", () => {
  const world = new World();
  world.apply(KEEP);
  world.publish(["x"]);
  const sent = world.publish(["x"], 0);
  for (const worker of ["a", "b"]) world.connect(worker);
  world.wait(TIMEOUT_MS - 1_000);
  expect(world.held("a")).toEqual(["x:0", ...sent]);
  world.ack("a", sent);
  world.wait(1_000);
  expect(isConnected(world)).toBe(false);
});

it.each([
  [5_000, false],
  [0, true],
])("with a timeout of %i ms, a worker's being connected after a day is %s", (timeoutMs, expected) => {
  const world = besideIdle();
  world.apply({ ...KEEP, timeoutMs });
  world.restart();
  world.wait(timeoutMs || 86_400_000);
  expect(isConnected(world)).toBe(expected);
});

it("a message that makes every worker hang becomes a dead letter", async () => {
  const world = new World();
  world.connect("a");
  const [bad] = world.publish(["bad"]);
  for (let round = 0; round < 20 && world.letters.length === 0; round += 1) {
    for (const worker of ["a", "b"]) if (!world.session(worker)?.owner) world.connect(worker);
    world.publish(["x"]);
    for (const worker of ["a", "b"]) if (!world.held(worker).includes(bad!)) world.ack(worker);
    world.wait(TIMEOUT_MS);
    await world.lead();
  }
  expect(world.letters).toEqual([bad]);
});

it("the timeout of a worker that hung at cluster version 12 begins with the upgrade", () => {
  const world = besideIdle(new World({}, null, 12));
  world.wait(2 * TIMEOUT_MS);
  expect(world.apply({ ...KEEP, timeoutMs: 0 }).results).toMatchObject([{ code: "upgrade_pending" }]);
  world.apply({ kind: "adopt-behaviour", clusterVersion: 13 });
  world.wait(TIMEOUT_MS - 1_000);
  expect(isConnected(world)).toBe(true);
  world.wait(1_000);
  expect(isConnected(world)).toBe(false);
});
