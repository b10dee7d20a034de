/** Tests that each proposal is applied exactly once, even if it is repeated or arrives out of order. */
import { describe, expect, it } from "vitest";
import { Machine } from "../../../src/state-machine/machine.ts";
import { publishOf } from "../commands/arbitrary-command.ts";

/** Proposals as "origin incarnation sequence", each with its expected outcome. */
type Script = readonly (readonly [string, "applied" | "duplicate" | "out-of-order"])[];

const SCRIPTS: Record<string, Script> = {
  "consecutive sequence numbers are applied": [
    ["1 1 1", "applied"],
    ["1 1 2", "applied"],
    ["1 1 3", "applied"],
  ],
  "a retry is a duplicate": [
    ["1 1 1", "applied"],
    ["1 1 1", "duplicate"],
    ["1 1 2", "applied"],
    ["1 1 1", "duplicate"],
  ],
  "a proposal after a gap is out of order until the gap is filled": [
    ["1 1 1", "applied"],
    ["1 1 3", "out-of-order"],
    ["1 1 2", "applied"],
    ["1 1 3", "applied"],
  ],
  "a new origin must start at sequence 1": [
    ["9 4 2", "out-of-order"],
    ["9 4 1", "applied"],
  ],
  "a new incarnation must start at sequence 1": [
    ["1 1 1", "applied"],
    ["1 1 2", "applied"],
    ["1 2 3", "out-of-order"],
    ["1 2 1", "applied"],
    ["1 2 2", "applied"],
  ],
  "proposals of an earlier incarnation are ignored": [
    ["1 2 1", "applied"],
    ["1 1 1", "duplicate"],
    ["1 1 2", "duplicate"],
    ["1 2 2", "applied"],
  ],
  "an out-of-order proposal of a new incarnation leaves the old incarnation current": [
    ["1 1 1", "applied"],
    ["1 2 2", "out-of-order"],
    ["1 1 2", "applied"],
  ],
  "each origin has its own sequence": [
    ["1 1 1", "applied"],
    ["2 1 1", "applied"],
    ["2 1 2", "applied"],
    ["1 1 2", "applied"],
  ],
};

describe("deduplication of proposals", () => {
  it.each(Object.entries(SCRIPTS))("%s", (_, script) => {
    const machine = new Machine();
    let index = 0;
    for (const [proposal, outcome] of script) {
      const [origin, incarnation, sequence] = proposal.split(" ");
      index += 1;
      const before = machine.stateHash();
      const applied = machine.apply(
        {
          origin: origin!,
          incarnation: Number(incarnation),
          sequence: Number(sequence),
          timeMs: 1000 * index,
          commands: [publishOf("a", "x")],
        },
        index,
      );
      expect(applied.outcome, proposal).toBe(outcome);
      expect(machine.appliedIndex).toBe(index);
      const count = outcome === "applied" ? 1 : 0;
      expect([applied.results.length > 0, applied.effects.length > 0]).toEqual([count > 0, count > 0]);
      expect(machine.stateHash() !== before).toBe(outcome === "applied");
    }
    expect(machine.head).toBe(script.filter(([, outcome]) => outcome === "applied").length);
  });

  it("records the incarnation of each proposing node, so that a restarted node can choose a higher one", () => {
    const machine = new Machine();
    expect(machine.origins.lastOf("1").incarnation).toBe(0);
    const envelope = { origin: "1", incarnation: 5, sequence: 1, timeMs: 1, commands: [] };
    machine.apply(envelope, 1);
    machine.apply({ ...envelope, incarnation: 9, sequence: 2 }, 2);
    expect([machine.origins.lastOf("1").incarnation, machine.origins.lastOf("2").incarnation]).toEqual([
      5, 0,
    ]);
  });
});
