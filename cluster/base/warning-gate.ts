/** Limits the rate of a warning and counts the repeats: any client of the peer port could otherwise fill the log. */
import type { Ticker } from "./types.js";

/** Shortest interval between two warnings with the same text. */
const INTERVAL_MS = 5_000;

export class WarningGate {
  readonly #ticker: Pick<Ticker, "monotonicMs">;
  readonly #onWarning: (facts: Readonly<Record<string, unknown>>, text: string) => void;
  readonly #byText = new Map<string, { lastMs: number; held: number }>();

  constructor(
    ticker: Pick<Ticker, "monotonicMs">,
    onWarning: (facts: Readonly<Record<string, unknown>>, text: string) => void,
  ) {
    this.#ticker = ticker;
    this.#onWarning = onWarning;
  }

  /** `text` must come from a fixed set, since it is a key of the map; details go in `facts`. */
  warn(facts: Readonly<Record<string, unknown>>, text: string): void {
    const now = this.#ticker.monotonicMs();
    const known = this.#byText.get(text);
    if (known !== undefined && now - known.lastMs < INTERVAL_MS) {
      known.held += 1;
      return;
    }
    this.#byText.set(text, { lastMs: now, held: 0 });
    const held = known?.held ?? 0;
    this.#onWarning(held === 0 ? facts : { ...facts, heldBack: held }, text);
  }
}
