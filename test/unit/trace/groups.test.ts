/** Tests that a trace says why a shared subscription has not delivered a message. */
import { expect, it } from "vitest";
import { traceShared } from "../../../src/services/trace/shared-trace.ts";
import { type TraceSource, wordingOf } from "../../../src/services/trace/verdict.ts";
import { World } from "../shared-subscriptions/world.ts";
import { close, open, subscribe } from "../state-machine/session-script.ts";
import { brief, Stage } from "./stage.ts";

/** Returns the state, the explanation and the remedy of the message with this payload, as one text. */
function traced(world: World, payload: string): string {
  const { machine } = world.steady;
  const message = world.messages.find((it) => String(Buffer.from(it.payload)) === payload)!;
  const source = { state: machine, completeUntilMs: machine.timeMs } as unknown as TraceSource;
  const verdict = traceShared(source, message, world.group);
  const { explanation, remedy } = wordingOf(verdict);
  return `${brief(verdict)}: ${explanation} ${remedy}`;
}

it.each([
  ["in memory", 11, {}],
  ["in memory", 12, {}],
  ["on disk", 12, { sharedWindowMax: 1 }],
])("an expired message that waits %s is dropped, in cluster version %i", (_, version, options) => {
  const stage = new Stage(version, options);
  stage.apply(open("w"), subscribe(1, 1, { filter: "a", share: "s" }));
  const expiring = { expiresAtMs: stage.timeMs + 5_000 };
  const sent = stage.publish("a", expiring);
  stage.apply(close(1, 1));
  const messages = [sent, stage.publish("a", expiring), stage.publish("a")];
  const [group] = stage.machine.shares.byNumber.values();
  const trace = (): string[] => messages.map((message) => brief(traceShared(stage.source, message, group!)));
  expect(trace()).toEqual(["pending queued", "pending queued", "pending queued"]);
  stage.timeMs += 10_000;
  // The first message may have arrived before its worker disconnected.
  expect(trace()).toEqual(["unknown expired", "dropped expired", "pending queued"]);
});

it("a message that no connected worker may read waits for a permission", () => {
  const world = new World();
  world.access("deny", "a", "t/stolen");
  world.connect("a", { window: 1 });
  const [stolen = "", , queued = ""] = world.publish(["stolen", "x", "x"]);
  expect(traced(world, stolen)).toMatch(/^pending paused: No connected worker may read .* access why/);
  expect(traced(world, queued)).toMatch(/^pending queued: .* more subscribers/);
  world.disconnect("a");
  expect(traced(world, stolen)).toMatch(/^pending queued/);
});

it("a message that crashes workers says so, and so do those that wait while nothing succeeds", () => {
  const world = new World();
  world.connect("a");
  const [bad = ""] = world.publish(["bad"]);
  for (let crashes = 0; crashes < 4; crashes += 1) {
    world.disconnect("a");
    world.wait(10_000);
    if (crashes < 3) world.connect("a");
  }
  const [other = ""] = world.publish(["other"]);
  expect(traced(world, bad)).toMatch(/^pending retrying: Workers have repeatedly disconnected/);
  expect(traced(world, other)).toMatch(/^pending queued: .* share failing/);
});

it("a dead letter is dropped until it is redriven or discarded, even after its group has ended", async () => {
  const world = new World();
  world.connect("a");
  const [bad = "", waiting = ""] = world.publish(["bad", "waiting"]);
  const { position } = world.messages[0]!;
  world.report("a", { done: [position], setAside: [{ position, reason: "refused" }] });
  expect(traced(world, bad)).toMatch(/^pending retrying: .* about to become a dead letter/);
  await world.lead();
  world.apply({ kind: "displace-session", clientId: "a", forget: true });
  expect(traced(world, bad)).toMatch(/^dropped dead_letter: .* share redrive/);
  expect(traced(world, waiting)).toMatch(/^unknown .* ended because its last worker's session was removed/);
  world.apply({ kind: "steer-group", group: world.group.number, action: "discard", target: "letters" });
  expect(traced(world, bad)).toMatch(/^unknown dead_letter: .* redriven or discarded/);
});
