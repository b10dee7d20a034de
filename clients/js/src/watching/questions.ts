/** Passes the question whether a write is included to the connection of a watch, which may be in another tab. */
export class Questions {
  readonly #listeners = new Set<(id: string) => void>();

  /** Asks about the write with this id. A question may be ignored, so the caller repeats it until it is answered. */
  ask(id: string): void {
    for (const listener of this.#listeners) listener(id);
  }

  /** Calls `listener` with each question, until the returned function is called. */
  listen(listener: (id: string) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}
