/** The verdict of `npm run campaign alarms` passes a correct run, and finds each kind of fault. */
import { expect, it } from "vitest";
import { type Came, type Holdings, Ledger } from "../../../load/campaigns/alarms/ledger.js";

const RAISED: Came = { id: "1", state: "raised", value: -10, atMs: 10_200 };
const CLEARED: Came = { id: "2", state: "cleared", value: -20, atMs: 20_010 };
const AGAIN: Came = { id: "3", state: "raised", value: -10, atMs: 40_000 };
const RUN = [RAISED, CLEARED, AGAIN];

function ledgerOf(came: readonly Came[]): Ledger {
  const ledger = new Ledger();
  ledger.plant("a", { state: "raised", value: -10, sentMs: 0, waitMs: 10_000 });
  ledger.plant("a", { state: "cleared", value: -20, sentMs: 20_000, waitMs: 0 });
  ledger.plant("a", { state: "raised", value: -10, sentMs: 30_000, waitMs: 10_000 });
  for (const one of came) ledger.take("a", one);
  return ledger;
}

function kinds(ledger: Ledger, holdings?: Holdings): string[] {
  return ledger.judge(new Map(holdings && [[1, holdings]])).map(({ kind }) => kind);
}

it("passes a correct run, and tells how late its alarms were", () => {
  expect(kinds(ledgerOf(RUN), { history: ["1", "2", "3"], retained: ["3"] })).toEqual([]);
  expect(ledgerOf(RUN).lateMs).toEqual([200, 0]);
});

it.each<[string, Came[], string]>([
  ["is lost", [RAISED, CLEARED], "missing"],
  ["comes twice", [RAISED, RAISED, CLEARED, AGAIN], "phantom"],
  ["is cleared by another value", [RAISED, { ...CLEARED, value: -16 }, AGAIN], "phantom"],
  ["is raised early", [{ ...RAISED, atMs: 9_900 }, CLEARED, AGAIN], "early"],
  ["is cleared before the device has said so", [RAISED, { ...CLEARED, atMs: 19_000 }, AGAIN], "early"],
])("finds an alarm that %s", (_, came, kind) => {
  expect(kinds(ledgerOf(came))).toEqual([kind]);
});

it("finds an alarm that nobody planted, and one that counted an outage", () => {
  const ledger = ledgerOf(RUN);
  ledger.take("decoy", RAISED);
  ledger.outages.push([25_000, 31_000]);
  expect(kinds(ledger)).toEqual(["early", "phantom"]);
});

it("finds a node with another history, or with other retained messages", () => {
  expect(kinds(ledgerOf(RUN), { history: ["1", "3", "2"], retained: ["3"] })).toEqual(["diverged"]);
  expect(kinds(ledgerOf(RUN), { history: ["1", "2", "3"], retained: ["1"] })).toEqual(["wrong_answer"]);
});
