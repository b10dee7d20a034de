/** Tests that the soak test's job checker passes a correct run, and finds each kind of fault. */
import { expect, it } from "vitest";
import { type Lease, Ledger, type Note, type Outcome } from "../../load/campaigns/soak/jobs-ledger.ts";

const FAILING = 57;
const GOOD = Array.from({ length: 60 }, (_, job): Lease => [job, 2]).filter(([job]) => job !== FAILING);
const RUN: readonly Note[] = [
  { kind: "pulled", atMs: 10, leases: [...GOOD, [FAILING, 3]] },
  { kind: "worked", atMs: 20, leases: GOOD },
  { kind: "acknowledged", atMs: 30, leases: GOOD },
];
const OUTCOME: Outcome = {
  published: 60,
  maxAttempts: 3,
  letters: [FAILING],
  counts: { done: 59, dead: 1, lost: 0 },
};

function verdict(notes: readonly Note[], change: Partial<Outcome> = {}): string[] {
  const ledger = new Ledger();
  for (const note of notes) ledger.add(note);
  return ledger.judge({ ...OUTCOME, ...change }).map(({ kind, detail }) => `${kind}: ${detail}`);
}

it("the job checker accepts an earlier attempt that is reported late, and an acknowledgement whose response was lost", () => {
  expect(verdict([...RUN, { kind: "pulled", atMs: 29, leases: [[4, 1]] }])).toEqual([]);
  expect(verdict(RUN.slice(0, 2))).toEqual([]);
});

it.each<[Note["kind"], number, Lease, string]>([
  ["pulled", 31, [4, 1], "doubled: job 4 came to a pull that began after its acknowledgement was answered"],
  ["pulled", 5, [4, 3], "doubled: job 4 was leased again, although attempt 2 was acknowledged"],
  ["acknowledged", 40, [4, 2], "doubled: job 4 was acknowledged 2 times"],
  ["pulled", 40, [FAILING, 4], "wrong_answer: job 57 had more than 3 attempts"],
  ["pulled", 40, [60, 1], "phantom: job 60 was never published"],
  ["pulled", 40, [Number.NaN, 1], "phantom: job NaN was never published"],
])(
  "the job checker reports a fault when a finished job is also %s at %i ms with [job, attempt] %j",
  (kind, atMs, lease, fault) => {
    expect(verdict([...RUN, { kind, atMs, leases: [lease] }])).toEqual([fault]);
  },
);

it("the job checker reports a job that the consumer counts as done, but that no worker processed", () => {
  const notes = RUN.map((note) => ({ ...note, leases: note.leases.slice(1) }));
  expect(verdict(notes)).toEqual(["missing: job 0 was never done"]);
});

it.each<[Partial<Outcome>, string]>([
  [{ letters: [] }, "missing: job 57 always fails, and has 0 dead letters"],
  [{ letters: [FAILING, FAILING] }, "doubled: job 57 always fails, and has 2 dead letters"],
  [{ letters: [FAILING, 4] }, "wrong_answer: job 4 never fails, but is a dead letter"],
  [{ counts: { done: 60, dead: 1, lost: 0 } }, "wrong_answer: the consumer counts 60 as done, not 59"],
])("the job checker reports a fault when the consumer's final state has %j", (change, fault) => {
  expect(verdict(RUN, change)).toEqual([fault]);
});
