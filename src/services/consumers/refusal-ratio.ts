/**
 * Compares a webhook's recent 429 responses with its successes, to decide whether its requests need spacing.
 *
 * Every 429 pauses the webhook. That is enough for an endpoint that accepts most requests, such as one with a
 * high rate limit or one that sheds load now and then. Spacing its requests too would only cost throughput.
 */

/** The number of 429 responses per success above which an endpoint counts as overrun. */
const REFUSALS_PER_SUCCESS_MAX = 0.5;
/** The weight that earlier responses keep each time the endpoint recovers from a 429. */
const DECAY = 0.8;
/** The most responses of each kind that count, so that a long history cannot hide a change. */
const COUNT_MAX = 200;

export class RefusalRatio {
  #accepted = 0;
  #refused = 0;

  get isHigh(): boolean {
    return this.#refused > REFUSALS_PER_SUCCESS_MAX * this.#accepted;
  }

  accepted(): void {
    this.#accepted = Math.min(this.#accepted + 1, COUNT_MAX);
    // A long run of successes outweighs any earlier refusals.
    if (this.#accepted === COUNT_MAX) this.#refused *= DECAY;
  }

  refused(): void {
    this.#refused = Math.min(this.#refused + 1, COUNT_MAX);
  }

  /** Records that the endpoint accepts requests again after a pause. */
  recovered(): void {
    this.#accepted *= DECAY;
    this.#refused *= DECAY;
  }
}
