/** Tests the session events that a node derives from applied log entries, or from the changes that a snapshot brings. */
import { describe, expect, it } from "vitest";
import { SessionEvents } from "../../../src/replica/client-events.ts";
import type { Applied } from "../../../src/state-machine/effects.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { ShareScript } from "../state-machine/share-script.ts";

/** The changes that a snapshot contains. */
type Skipped = (it: ShareScript) => unknown;

/** Records node 1's session events as text: `a is displaced: taken_over`, `b is given 1q1 2q2`. */
class Told {
  readonly script: ShareScript;
  readonly words: string[] = [];
  readonly #events = new SessionEvents("1", () => 1);

  constructor(script: ShareScript) {
    this.script = script;
    this.#events.listen({
      displaced: ({ clientId, epoch, reason }) =>
        this.words.push(`${clientId} of epoch ${epoch} is displaced: ${reason}`),
      assigned: ({ session, items }) => {
        const { clientId } = script.driver.machine.sessions.byNumber(session) ?? { clientId: "?" };
        this.words.push(`${clientId} is given ${items.map((it) => `${it.position}q${it.qos}`).join(" ")}`);
      },
    });
  }

  /** Passes on the effects of an applied log entry. */
  applied({ effects }: Applied): void {
    for (const effect of effects)
      if (effect.kind === "shared-assigned" || effect.kind === "session-displaced")
        this.#events.happened(effect);
  }

  /** Applies `change` as if it arrived in a snapshot, and returns the resulting events. */
  skips(change: Skipped): readonly string[] {
    const { driver } = this.script;
    driver.checkpoint();
    const before = Machine.load(driver.records());
    change(this.script);
    driver.checkpoint();
    this.#events.restored(before, Machine.load(driver.records()));
    return this.words.splice(0);
  }
}

/** `a` and `b` are members of a shared subscription, connected to node 1. */
function twoMembers(): Told {
  const script = new ShareScript();
  script.join("a", { qos: 2 });
  script.join("b", { qos: 2 });
  return new Told(script);
}

describe("session events from log effects", () => {
  it("are reported only for this node's own connections", () => {
    const told = twoMembers();
    told.script.open("elsewhere", {}, "2");
    told.applied(told.script.driver.apply({ kind: "displace-session", clientId: "a", forget: false }));
    told.applied(
      told.script.driver.apply({ kind: "displace-session", clientId: "elsewhere", forget: false }),
    );
    expect(told.words).toEqual(["a of epoch 1 is displaced: administrative"]);
  });
});

describe("shared subscription messages that a node learns of from a snapshot", () => {
  it.each<[string, Skipped, readonly string[]]>([
    ["are not reported if nothing changed", () => undefined, []],
    [
      "are reported for new QoS 1 messages",
      (it) => it.publish(1, 4),
      ["a is given 3q1 5q1", "b is given 4q1 6q1"],
    ],
    ["are reported for a new QoS 2 message", (it) => it.publish(2), ["a is given 3q2"]],
    // A QoS 0 assignment is not stored in the state (at most once).
    ["are not reported for QoS 0 messages", (it) => it.publish(0, 2), []],
    ["are not repeated when a known message is acknowledged", (it) => it.done("a", 1), []],
    ["are not repeated when a known message gets its PUBREC", (it) => it.received("a", 1), []],
    [
      "are reported for the remaining member when the other one disconnects",
      (it) => {
        it.publish(1);
        it.close("b");
        it.publish(1);
      },
      // Both QoS 1 messages go to client a. The QoS 2 message already assigned to client b is not reassigned.
      ["a is given 3q1 4q1", "b of epoch 1 is displaced: node_down"],
    ],
  ])("%s", (_what, change, expected) => {
    const told = twoMembers();
    told.script.publish(2, 2);
    expect(told.skips(change)).toEqual(expected);
  });

  it("are passed to their subscriber once, and not again after the next snapshot", () => {
    const told = twoMembers();
    expect(told.skips((it) => it.publish(1))).toEqual(["a is given 1q1"]);
    expect(told.skips((it) => it.publish(1))).toEqual(["b is given 2q1"]);
    expect(told.skips(() => undefined)).toEqual([]);
  });
});

describe("a connection whose end the node learns of from a snapshot", () => {
  const reopened = { cleanStart: true };
  it.each<[string, Skipped, string]>([
    ["it was taken over on another node", (it) => it.open("a", {}, "2"), "taken_over"],
    ["it was taken over with Clean Start", (it) => it.open("a", reopened, "2"), "taken_over"],
    [
      "it was taken over by a connection that has also closed",
      (it) => {
        it.open("a", {}, "2");
        it.close("a");
      },
      "taken_over",
    ],
    [
      "its node was declared down",
      (it) => it.driver.applyFrom("2", { kind: "node-down", node: "1", incarnation: 1 }),
      "node_down",
    ],
    [
      "an operator ended it, with node_down because the state keeps no reason",
      (it) => it.driver.applyFrom("2", { kind: "displace-session", clientId: "a", forget: true }),
      "node_down",
    ],
  ])("is reported as having lost its session when %s", (_what, change, reason) => {
    const script = new ShareScript();
    script.open("a");
    const words = new Told(script).skips(change);
    expect(words).toEqual([`a of epoch 1 is displaced: ${reason}`]);
  });

  it("is not reported if it belonged to another node or an earlier incarnation", () => {
    const script = new ShareScript();
    script.open("elsewhere", {}, "2");
    const told = new Told(script);
    script.open("mine");
    script.driver.startAgain("1");
    script.driver.apply({ kind: "node-up", mqtt: "" });
    script.open("later");
    expect(told.skips((it) => it.open("elsewhere", {}, "3"))).toEqual([]);
  });
});
