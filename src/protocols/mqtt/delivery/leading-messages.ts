/**
 * Lists the messages of shared subscriptions that a connection was sent before any that it has acknowledged. A clean
 * DISCONNECT counts only against these, because a worker that stops after a job has not begun the later ones.
 */
export class LeadingMessages {
  readonly #positions: number[] = [];
  #hasAcknowledged = false;

  /** The stream positions of the messages, or `undefined` if the client has acknowledged nothing. */
  get positions(): readonly number[] | undefined {
    return this.#hasAcknowledged ? this.#positions : undefined;
  }

  sent(position: number): void {
    if (!this.#hasAcknowledged) this.#positions.push(position);
  }

  acknowledged(position: number): void {
    this.#hasAcknowledged = true;
    const at = this.#positions.indexOf(position);
    if (at >= 0) this.#positions.length = at;
  }
}
