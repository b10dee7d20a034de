/** Tests the words for no value from cluster version 11, which every later build must evaluate in the same way. */
import { expect, it } from "vitest";
import { Machine } from "../../../src/state-machine/machine.ts";
import { MINUTE, reports } from "../state-machine/alarm-script.ts";
import { START_MS } from "../state-machine/driver.ts";
import { readGolden } from "./read-golden.ts";

/** These are the words and placeholders that cluster version 11 added. They have no encoding of their own. */
const WORDS = ["UNDEF", "Uninitialized", "nil", "NA", "n.a.", "#N/A", "#NV", "\\N", "–", "—", "_", ".", "?"];

const load = () =>
  Machine.load([...readGolden("no-value-state-v11.txt")].map(([key, value]) => ({ key, value })));
const watchOf = (state: Machine) => [...state.alarms.get("probe")!.watches.values()][0];

/** Returns the phase of the stored alarm after its device has reported this value. */
function phaseAfter(value: string): string | undefined {
  const state = load();
  const commands = [reports(value)];
  const envelope = { origin: "2", incarnation: 1, sequence: 1, timeMs: START_MS + 10 * MINUTE, commands };
  state.apply(envelope, state.appliedIndex + 1);
  return watchOf(state)?.phase;
}

it("an alarm that a new word has raised is read", () => {
  expect(watchOf(load())).toMatchObject({ topic: "d/1", phase: "raised", value: "UNDEF" });
});

it.each(WORDS)("the alarm stays raised after the word %s", (word) => {
  expect(phaseAfter(word)).toBe("raised");
});

it("the alarm is cleared by any other word", () => {
  expect(phaseAfter("open")).toBe("normal");
});
