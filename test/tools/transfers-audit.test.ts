/** The soak test moves money between accounts in transactions. This tests that its audit finds each way a transfer can go wrong. */
import { expect, it } from "vitest";
import {
  audit,
  type Books,
  countFenced,
  type Entry,
  OPENING_BALANCE,
  type Outcome,
  transferOf,
} from "../../load/campaigns/soak/bank-audit.ts";

const entry = (step: Entry["step"], attempt: number): Entry => ({
  step,
  job: 0,
  attempt,
  receipt: `r${attempt}`,
});
const told = (attempt: number, isCommitted: boolean, hasKey = true): Outcome => ({
  job: 0,
  receipt: `r${attempt}`,
  isCommitted,
  hasKey,
  conflicts: 0,
});

function balancesAfter(debits: number, credits: number): number[] {
  const { from, amount } = transferOf(0, 2);
  return [0, 1].map((account) => OPENING_BALANCE + amount * (account === from ? -debits : credits));
}

const SOUND: Books = {
  published: 1,
  journal: [entry("begun", 1), entry("begun", 2), entry("done", 2)],
  balances: balancesAfter(1, 1),
  outcomes: [told(1, false), told(2, true)],
};

it.each<[string, Partial<Books>, string[]]>([
  ["a replaced worker that was refused", {}, []],
  ["a refused retry of a commit without an idempotency key", { outcomes: [told(2, false, false)] }, []],
  [
    "a refused retry of a commit with an idempotency key",
    { outcomes: [told(2, false)] },
    ["refused_but_stored"],
  ],
  ["a commit that is not stored", { outcomes: [told(1, true)] }, ["missing"]],
  ["no result", { journal: [], outcomes: [] }, ["missing"]],
  ["two results", { journal: [entry("done", 2), entry("done", 1)] }, ["doubled", "refused_but_stored"]],
  [
    "a result without a job",
    { journal: [...SOUND.journal, { ...entry("done", 1), job: 1 }], outcomes: [] },
    ["phantom"],
  ],
  ["a publish after the result", { journal: [entry("done", 2), entry("begun", 2)] }, ["reordered"]],
  [
    "a publish of a replaced worker",
    { journal: [entry("begun", 2), entry("begun", 1), entry("done", 2)] },
    ["reordered"],
  ],
  ["half a transfer", { balances: balancesAfter(1, 0) }, ["torn_batch", "wrong_answer"]],
  [
    "a duplicated transfer, which preserves the total",
    { balances: balancesAfter(2, 2) },
    ["wrong_answer", "wrong_answer"],
  ],
])("the soak test's audit of money transfers reports the expected violations for %s", (_, change, kinds) => {
  expect(audit({ ...SOUND, ...change }).map(({ kind }) => kind)).toEqual(kinds);
});

it("when two workers' commits for a job are refused, the audit counts only the worker that lost the job to the other", () => {
  expect(countFenced(SOUND.journal, [told(1, false), told(2, false, false)])).toBe(1);
});
