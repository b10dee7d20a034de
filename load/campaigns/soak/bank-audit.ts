/** Checks the money transfers against the journal, the balances and the responses that the workers got. It does no I/O. */
import { groupBy, seededRandom } from "../../lib/support.ts";
import type { Violation } from "../harness/campaign.ts";

export const OPENING_BALANCE = 10_000;

/** A message of the journal. "done" is a job's result, which is published together with the new balances. */
export interface Entry {
  readonly step: "begun" | "done";
  readonly job: number;
  readonly attempt: number;
  readonly receipt: string;
}

/** How a lease ended for its worker: with a commit, or with `lease_lost`. */
export interface Outcome {
  readonly job: number;
  readonly receipt: string;
  readonly isCommitted: boolean;
  /** Whether the transaction had an Idempotency-Key. Without a key, retrying a committed transaction is refused with `lease_lost`. */
  readonly hasKey: boolean;
  readonly conflicts: number;
}

export interface Books {
  /** The jobs below this number were published, each once. */
  readonly published: number;
  readonly journal: readonly Entry[];
  readonly balances: readonly number[];
  readonly outcomes: readonly Outcome[];
}

export function transferOf(job: number, accounts: number): Record<"from" | "to" | "amount", number> {
  const random = seededRandom(job);
  const below = (limit: number): number => Math.floor(random() * limit);
  const from = below(accounts);
  return { from, to: (from + 1 + below(accounts - 1)) % accounts, amount: 1 + below(100) };
}

const sumOf = (numbers: readonly number[]): number => numbers.reduce((sum, one) => sum + one, 0);
export const resultsIn = (journal: readonly Entry[]): Entry[] =>
  journal.filter(({ step }) => step === "done");

/** Counts the workers that were refused because another worker had already finished their job. */
export function countFenced(journal: readonly Entry[], outcomes: readonly Outcome[]): number {
  const winners = new Map(resultsIn(journal).map(({ job, receipt }) => [job, receipt]));
  return outcomes.filter(
    ({ job, receipt, isCommitted }) => !isCommitted && (winners.get(job) ?? receipt) !== receipt,
  ).length;
}

function* auditJournal({ published, journal }: Books): Iterable<Violation> {
  const byJob = groupBy(journal, ({ job }) => job);
  for (const job of byJob.keys())
    if (!(job >= 0 && job < published)) yield { kind: "phantom", detail: `job ${job} was never published` };
  for (let job = 0; job < published; job++) {
    const entries = byJob.get(job) ?? [];
    const { length } = resultsIn(entries);
    if (length !== 1)
      yield { kind: length === 0 ? "missing" : "doubled", detail: `job ${job} has ${length} results` };
    else if (
      entries.at(-1)?.step !== "done" ||
      entries.some(({ attempt }, at) => attempt < (entries[at - 1]?.attempt ?? 0))
    )
      yield { kind: "reordered", detail: `a worker published after its lease: ${JSON.stringify(entries)}` };
  }
}

function* auditOutcomes({ journal, outcomes }: Books): Iterable<Violation> {
  const stored = new Set(resultsIn(journal).map(({ receipt }) => receipt));
  for (const { job, receipt, isCommitted, hasKey } of outcomes) {
    const detail = `the result of job ${job} with the receipt ${receipt}`;
    if (isCommitted && !stored.has(receipt)) yield { kind: "missing", detail };
    if (!isCommitted && hasKey && stored.has(receipt)) yield { kind: "refused_but_stored", detail };
  }
}

function* auditBalances({ published, balances }: Books): Iterable<Violation> {
  const due = balances.map(() => OPENING_BALANCE);
  if (sumOf(balances) !== sumOf(due))
    yield { kind: "torn_batch", detail: `the sum is ${sumOf(balances)}, not ${sumOf(due)}` };
  for (let job = 0; job < published; job++) {
    const { from, to, amount } = transferOf(job, balances.length);
    due[from] = (due[from] ?? 0) - amount;
    due[to] = (due[to] ?? 0) + amount;
  }
  for (const [at, balance] of balances.entries())
    if (balance !== due[at])
      yield { kind: "wrong_answer", detail: `account ${at} has ${balance}, not ${due[at]}` };
}

export function audit(books: Books): Violation[] {
  return [...auditJournal(books), ...auditOutcomes(books), ...auditBalances(books)];
}
