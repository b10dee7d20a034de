/** What the soak's workers have reported, and the verdict on it. Pure. */
import type { Violation } from "../harness/campaign.js";

/** A job is its number, from 0. A worker answers "retry" to a failing one, and nothing to a silent one. */
export function natureOf(job: number): "good" | "failing" | "silent" {
  if (job % 1000 === 57) return "silent";
  return job % 100 === 57 ? "failing" : "good";
}

export type Lease = readonly [job: number, attempt: number];

/** Times are those of `performance.now`. */
export type Note =
  /** `atMs` was read before the request was sent. */
  | { readonly kind: "pulled"; readonly atMs: number; readonly leases: readonly Lease[] }
  /** Written before the acknowledgement is sent. */
  | { readonly kind: "worked"; readonly atMs: number; readonly leases: readonly Lease[] }
  /** The receipts of done jobs that were not stale. `atMs` was read after the answer had come. */
  | { readonly kind: "acknowledged"; readonly atMs: number; readonly leases: readonly Lease[] };

interface Sighting {
  readonly atMs: number;
  readonly attempt: number;
}

/** The cluster's side, when no job is left. */
export interface Outcome {
  /** The jobs below this number were published, each once. */
  readonly published: number;
  readonly maxAttempts: number;
  /** The job of each message in the consumer's `$dead/` topic. */
  readonly letters: readonly number[];
  /** As the consumer counts them. */
  readonly counts: Readonly<Record<"done" | "dead" | "lost", number>>;
}

export class Ledger {
  readonly #sightings = {
    pulled: new Map<number, Sighting[]>(),
    worked: new Map<number, Sighting[]>(),
    acknowledged: new Map<number, Sighting[]>(),
  };

  add({ kind, atMs, leases }: Note): void {
    const byJob = this.#sightings[kind];
    for (const [job, attempt] of leases) byJob.set(job, [...(byJob.get(job) ?? []), { atMs, attempt }]);
  }

  /** The number of different jobs with such a note. */
  count(kind: Note["kind"]): number {
    return this.#sightings[kind].size;
  }

  /** Good jobs that came with a later attempt, because a lease had ended without an answer. */
  get offeredAgain(): number {
    const isAgain = ([job, pulls]: [number, Sighting[]]): boolean =>
      natureOf(job) === "good" && pulls.some(({ attempt }) => attempt > 1);
    return [...this.#sightings.pulled].filter(isAgain).length;
  }

  judge({ published, maxAttempts, letters, counts }: Outcome): Violation[] {
    const found: Violation[] = [];
    const buried = new Map<number, number>();
    for (const job of letters) buried.set(job, (buried.get(job) ?? 0) + 1);
    for (const job of new Set([...this.#sightings.pulled.keys(), ...letters])) {
      if (!(job >= 0 && job < published))
        found.push({ kind: "phantom", detail: `job ${job} was never published` });
    }
    let good = 0;
    for (let job = 0; job < published; job++) {
      if (natureOf(job) === "good") good += 1;
      for (const [kind, fault] of this.#faultsOf(job, buried.get(job) ?? 0, maxAttempts))
        found.push({ kind, detail: `job ${job} ${fault}` });
    }
    const due = { done: good, dead: published - good, lost: 0 };
    for (const name of ["done", "dead", "lost"] as const) {
      const detail = `the consumer counts ${counts[name]} as ${name}, not ${due[name]}`;
      if (counts[name] !== due[name]) found.push({ kind: "wrong_answer", detail });
    }
    return found;
  }

  *#faultsOf(job: number, letters: number, maxAttempts: number): Iterable<[Violation["kind"], string]> {
    const pulls = this.#sightings.pulled.get(job) ?? [];
    const answers = this.#sightings.acknowledged.get(job) ?? [];
    if (natureOf(job) === "good") {
      if (!this.#sightings.worked.has(job)) yield ["missing", "was never done"];
      if (letters > 0) yield ["wrong_answer", "never fails, but is a dead letter"];
    } else if (letters !== 1)
      yield [letters === 0 ? "missing" : "doubled", `always fails, and has ${letters} dead letters`];
    if (pulls.some(({ attempt }) => attempt > maxAttempts))
      yield ["wrong_answer", `had more than ${maxAttempts} attempts`];
    if (answers.length > 1) yield ["doubled", `was acknowledged ${answers.length} times`];
    for (const answer of answers) {
      // A pull that began earlier may have got the job earlier too, however late its answer was read.
      if (pulls.some(({ atMs }) => atMs > answer.atMs))
        yield ["doubled", "came to a pull that began after its acknowledgement was answered"];
      // This also catches a pull that was already waiting.
      else if (pulls.some(({ attempt }) => attempt > answer.attempt))
        yield ["doubled", `was leased again, although attempt ${answer.attempt} was acknowledged`];
    }
  }
}
