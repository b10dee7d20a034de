/**
 * Records what this thread is working on, so that the report of an event loop stall can name the cause. The
 * records are only used for diagnostics.
 */

const running = new Set<{ readonly job: string }>();
const noted = new Set<string>();
const NO_PIECE = { job: "", ms: 0 };
let longest = NO_PIECE;

/**
 * Records that the background job named `job` is running until the promise `work` settles. If the event loop
 * stalls meanwhile, the log line about the stall lists this job. Returns `work` itself, so the caller must
 * handle its rejection.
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
 * Records how long a synchronous step of `job` blocked the thread, so that the log line for an event loop
 * stall can name the cause. Call it when the step ends, with the start time that `beginPiece` returned.
 */
export function notePiece(job: string, startMs: number): void {
  const ms = performance.now() - startMs;
  if (ms > longest.ms) longest = { job, ms };
}

/**
 * Returns what this thread has done since the previous call, to help explain an event loop stall. `jobs`
 * names the background jobs that ran. `longest` is the synchronous step that blocked the thread longest. Both
 * records are then reset.
 */
export function takeNotes(): { readonly jobs: readonly string[]; readonly longest: typeof longest } {
  const notes = { jobs: [...noted], longest };
  longest = NO_PIECE;
  noted.clear();
  for (const { job } of running) noted.add(job);
  return notes;
}
