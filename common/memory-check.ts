/**
 * Lets code that allocates much in one turn of the event loop have the thread's memory checked. The timer of the
 * memory guard would run only after that turn, when a small node may already have been killed.
 */

let check = (): number => Number.POSITIVE_INFINITY;

/** Sets the check of this thread, which returns the process's free memory. It must be cheap, and may collect garbage. */
export function onMemoryCheck(task: () => number): void {
  check = task;
}

/** Collects garbage if that is necessary, and returns the bytes that the process may still allocate. */
export function checkMemory(): number {
  return check();
}
