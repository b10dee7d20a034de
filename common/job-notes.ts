/**
 * Records what this thread is working on, so that the report of an event loop stall can name the cause. The
 * records are only used for diagnostics.
 */

const running = new Set<{ readonly job: string }>();
const noted = new Set<string>();
const NO_PIECE = { job: "", ms: 0 };
let longest = NO_PIECE;

/**
 * Records `job` as running until `work` settles, for reports of event loop stalls. Returns `work` itself, so
 * the caller must handle its rejection.
 */
export function asJob<Result>(job: string, work: Promise<Result>): Promise<Result> {
  const note = { job };
  const end = (): boolean => running.delete(note);
  running.add(note);
  noted.add(job);
  work.then(end, end);
  return work;
}

export function beginPiece(): number {
  return performance.now();
}

/**
 * Records the duration of a synchronous piece of work that has just ended, for reports of event loop stalls.
 * `startMs` is the result of `beginPiece`.
 */
export function notePiece(job: string, startMs: number): void {
  const ms = performance.now() - startMs;
  if (ms > longest.ms) longest = { job, ms };
}

/**
 * Returns the jobs that ran since the previous call and the longest synchronous piece of work, and resets
 * both records.
 */
export function takeNotes(): { readonly jobs: readonly string[]; readonly longest: typeof longest } {
  const notes = { jobs: [...noted], longest };
  longest = NO_PIECE;
  noted.clear();
  for (const { job } of running) noted.add(job);
  return notes;
}
