/** What this thread is working on, so that the report of a stall can name it. Nothing is decided by these notes. */

const running = new Set<{ readonly job: string }>();
const noted = new Set<string>();
const NO_PIECE = { job: "", ms: 0 };
let longest = NO_PIECE;

/** For a job that spans turns of the event loop. Returns `work` itself, whose rejection the caller has to handle. */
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

/** For a piece of work that has just ended. `startMs` is from `beginPiece`. */
export function notePiece(job: string, startMs: number): void {
  const ms = performance.now() - startMs;
  if (ms > longest.ms) longest = { job, ms };
}

/** The jobs that were under way at some time since the last call, and the longest piece. */
export function takeNotes(): { readonly jobs: readonly string[]; readonly longest: typeof longest } {
  const notes = { jobs: [...noted], longest };
  longest = NO_PIECE;
  noted.clear();
  for (const { job } of running) noted.add(job);
  return notes;
}
