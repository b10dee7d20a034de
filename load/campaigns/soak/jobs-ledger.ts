/** Records what the soak test's job workers have reported, and checks it. It does no I/O. */
import type { Violation } from "../harness/campaign.ts";

/** Returns a job's kind, by its number. A worker responds with "retry" to a "failing" job, and never responds to a "silent" job. */
export function natureOf(job: number): "good" | "failing" | "silent" {
  if (job % 1000 === 57) return "silent";
  return job % 100 === 57 ? "failing" : "good";
}

export type Lease = readonly [job: number, attempt: number];

/** An event that a worker has reported. Its times come from `performance.now`. */
export type Note =
  /** `atMs` was read before the request was sent. */
  | { readonly kind: "pulled"; readonly atMs: number; readonly leases: readonly Lease[] }
  /** A worker records this event before it sends its acknowledgement. */
  | { readonly kind: "worked"; readonly atMs: number; readonly leases: readonly Lease[] }
  /** The cluster has accepted the acknowledgement of a finished job. `atMs` was read after the response arrived. */
  | { readonly kind: "acknowledged"; readonly atMs: number; readonly leases: readonly Lease[] };

interface Sighting {
  readonly atMs: number;
  readonly attempt: number;
}

/** The results according to the cluster, read when no job is left. */
export interface Outcome {
  /** The jobs below this number were published, each once. */
  readonly published: number;
  readonly maxAttempts: number;
  /** The job of each message in the consumer's `$dead/` topic. */
  readonly letters: readonly number[];
  /** The job counts that the consumer reports. */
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

  /** Returns the number of distinct jobs that have an event of this kind. */
  count(kind: Note["kind"]): number {
    return this.#sightings[kind].size;
  }

  /** The number of good jobs that were offered again because a lease expired without an acknowledgement. */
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
      // Only a pull that began after the acknowledgement proves a duplicate. An earlier pull may just have read its response late.
      if (pulls.some(({ atMs }) => atMs > answer.atMs))
        yield ["doubled", "came to a pull that began after its acknowledgement was answered"];
      // A higher attempt number also reveals a duplicate that went to a pull that was already waiting.
      else if (pulls.some(({ attempt }) => attempt > answer.attempt))
        yield ["doubled", `was leased again, although attempt ${answer.attempt} was acknowledged`];
    }
  }
}
