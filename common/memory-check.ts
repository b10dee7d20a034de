/**
 * Lets code that allocates much in one turn of the event loop have the thread's memory checked. The timer of the
 * memory guard would run only after that turn, when a small node may already have been killed.
 */

let check = (): void => undefined;

/** Sets the check of this thread. It must be cheap, and may collect garbage. */
export function onMemoryCheck(task: () => void): void {
  check = task;
}

export function checkMemory(): void {
  check();
}
