/**
 * Tests the limit on unacknowledged messages across all shared subscriptions. At the limit, a restarted node must
 * assign messages exactly like a node that kept running, so the choice may depend only on the stored state.
 */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { Command } from "../../../src/state-machine/command.ts";
import { sharedCounts } from "../../support/counts.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver } from "./driver.ts";
import { close, open, progress, subscribe, TICK } from "./session-script.ts";
import { ShareScript } from "./share-script.ts";

describe("when all shared subscriptions together reach the limit on unacknowledged messages", () => {
  it("a waiting message is assigned when the last member of another shared subscription leaves", () => {
    const script = new ShareScript({ sharedHeldMax: 2 });
    script.join("a", { share: "x", filter: "a" }, { expirySeconds: 0 });
    script.join("b", { share: "y", filter: "b" });
    script.publish(1, 2, "a");
    expect(script.publish(1, 1, "b")).toBe("");
    expect(script.close("a")).toBe("b 3q1");
  });

  it.each([
    ["that kept running", false],
    ["that was restarted", true],
  ])("a client's two shared subscriptions are served in creation order on a node %s", (_node, restarts) => {
    const script = new ShareScript({ sharedHeldMax: 1 });
    script.join("a", { share: "x", filter: "a" });
    script.subscribe("a", { share: "y", filter: "b" });
    script.publish(1, 1, "a");
    const { session, epoch } = script.of("a");
    const { driver } = script;
    // Subscribe again, so that the client's subscriptions are in a different order than the shared subscriptions were created.
    driver.apply({ kind: "unsubscribe", session, epoch, filters: [{ share: "x", filter: "a" }] });
    script.subscribe("a", { share: "x", filter: "a" });
    script.close("a");
    script.publish(1, 1, "b");
    if (restarts) {
      driver.checkpoint();
      driver.restart();
    }
    expect(script.open("a")).toBe("a 1q1!");
  });
});

const CLIENTS = ["a", "b", "c"] as const;
const SHARES = [
  { share: "x", filter: "1" },
  { share: "y", filter: "2" },
  { share: "z", filter: "#" },
] as const;

type Op =
  | { readonly op: "open"; readonly client: number; readonly kept: boolean }
  | { readonly op: "close"; readonly client: number }
  | { readonly op: "done"; readonly client: number }
  | { readonly op: "join"; readonly client: number; readonly share: number }
  | { readonly op: "leave"; readonly client: number; readonly share: number }
  | { readonly op: "publish"; readonly topic: string; readonly qos: 1 | 2 };

const client = fc.nat(CLIENTS.length - 1);
const share = fc.nat(SHARES.length - 1);
const anyOp: fc.Arbitrary<Op> = fc.oneof(
  { arbitrary: fc.record({ op: fc.constant("open"), client, kept: fc.boolean() }), weight: 4 },
  { arbitrary: fc.record({ op: fc.constant("close"), client }), weight: 2 },
  { arbitrary: fc.record({ op: fc.constant("done"), client }), weight: 3 },
  { arbitrary: fc.record({ op: fc.constant("join"), client, share }), weight: 5 },
  { arbitrary: fc.record({ op: fc.constant("leave"), client, share }), weight: 2 },
  {
    arbitrary: fc.record({
      op: fc.constant("publish"),
      topic: fc.constantFrom("1", "2"),
      qos: fc.constantFrom<1 | 2>(1, 2),
    }),
    weight: 6,
  },
);
/** The operations of one envelope, and whether one of the two nodes restarts before it. */
const anyEntry = fc.record({
  ops: fc.array(anyOp, { minLength: 1, maxLength: 3 }),
  restarts: fc.boolean(),
});

/** The commands for an operation in the current state. A disconnected client can only connect. */
function commandsOf(op: Op, { machine }: Driver): readonly Command[] {
  if (op.op === "publish") return [publishOf(op.topic, "x", {}, { qos: op.qos })];
  const clientId = CLIENTS[op.client]!;
  if (op.op === "open") return [open(clientId, { expirySeconds: op.kept ? 60 : 0 })];
  const session = machine.sessions.byClientId(clientId);
  if (session === undefined || session.owner === null) return [];
  const { number, epoch, shared } = session;
  if (op.op === "close") return [close(number, epoch)];
  if (op.op === "done")
    return shared.map(({ source, position }) => progress(number, epoch, { source, done: [position] }));
  if (op.op === "join") return [subscribe(number, epoch, { ...SHARES[op.share]!, qos: 2 })];
  return [{ kind: "unsubscribe", session: number, epoch, filters: [SHARES[op.share]!] }];
}

describe("a node that is restarted now and then", () => {
  it("assigns the same shared messages as one that keeps running, and eventually assigns them all", async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 3 }),
        fc.array(anyEntry, { maxLength: 60, size: "max" }),
        (sharedHeldMax, entries) => {
          const [running, restarted] = [new Driver({ sharedHeldMax }), new Driver({ sharedHeldMax })];
          const apply = (...commands: Command[]): void => {
            expect(restarted.apply(...commands)).toEqual(running.apply(...commands));
          };
          for (const { ops, restarts } of entries) {
            if (restarts) {
              restarted.checkpoint();
              restarted.restart();
            }
            apply(...ops.flatMap((op) => commandsOf(op, running)), TICK);
          }
          expect(restarted.machine.stateHash()).toBe(running.machine.stateHash());
          for (const clientId of CLIENTS) apply(open(clientId));
          const counts = () => sharedCounts(running.machine);
          for (let left = counts().held + counts().waiting; left > 0; left -= 1) {
            for (const index of CLIENTS.keys()) apply(...commandsOf({ op: "done", client: index }, running));
          }
          expect(counts()).toMatchObject({ held: 0, waiting: 0 });
        },
      ),
      { numRuns: 100 },
    );
  });
});
