/**
 * Decides whether two tokens that are not JWTs belong to different users. Their text does not show that, so
 * the token function is called again, and only when the order of two writes depends on it.
 */
import { pause } from "./retry.js";

/**
 * How much slower than a write's own token function an earlier write's may be, and still keep its place. Until
 * it returns, nothing shows whether the two have the same user.
 */
export const TOKEN_LAG_MS_MAX = 500;

/** Calls the token function in the current async context. Resolves with `undefined` if it fails. */
type AskToken = () => Promise<string | undefined>;

interface SeenToken {
  readonly text: string;
  /** Calls the token function once more, in the async context in which it returned `text`. */
  readonly askAgain: AskToken;
  unfinishedWrites: number;
}

/** The part of a write that `OpaqueTokens` uses. */
export interface QueuedWrite {
  readonly hasEarlier: boolean;
  onEnd(listener: () => void): void;
}

export class OpaqueTokens {
  readonly #onRefresh: (old: string, current: string) => void;
  #latest: SeenToken | undefined;
  #previous: SeenToken | undefined;
  #areStable = false;
  #hasManyUsers = false;

  /** `onRefresh` is called when the client's only user turns out to have a new token. */
  constructor(onRefresh: (old: string, current: string) => void) {
    this.#onRefresh = onRefresh;
  }

  /** Returns whether a token identifies its user. It does not if the function creates a new one every time. */
  async identifies(text: string, write: QueuedWrite, ask: AskToken): Promise<boolean> {
    if (this.#hasManyUsers) return true;
    const isRepeated = text === this.#latest?.text;
    if (this.#latest?.text !== text) {
      this.#previous = this.#latest;
      this.#latest = { text, askAgain: inThisContext(ask), unfinishedWrites: 0 };
    }
    const latest = this.#latest;
    const previous = this.#previous;
    latest.unfinishedWrites += 1;
    write.onEnd(() => {
      latest.unfinishedWrites -= 1;
    });
    if (!write.hasEarlier) return true;
    if (!this.#areStable && !isRepeated && text !== ((await ask()) ?? text)) return false;
    this.#areStable ||= !isRepeated;
    if (previous === undefined || previous.unfinishedWrites === 0) return true;
    // The previous token may be another user's, whose function must not hold up this write for long.
    const asked = previous.askAgain();
    const current = await Promise.race([asked, pause(TOKEN_LAG_MS_MAX, undefined, asked)]);
    if (current !== text) this.#hasManyUsers = true;
    else if (this.#previous === previous) {
      this.#previous = undefined;
      this.#onRefresh(previous.text, text);
    }
    return true;
  }
}

/** Returns a function that runs `ask` once, in the async context of this call, which a promise preserves. */
function inThisContext(ask: AskToken): AskToken {
  let start: () => void;
  const result = new Promise<void>((resolve) => {
    start = resolve;
  }).then(ask);
  return () => {
    start();
    return result;
  };
}
