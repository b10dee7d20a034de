/** A progress line on standard error, overwritten in place and shown only on a terminal. */
import { formatNumber, formatSpan } from "../../../common/format.ts";
import { print } from "./output.ts";

const BAR_WIDTH = 20;
const SHOWN_EVERY_MS = 100;
const CLEAR_LINE = "\r\u001b[K";
/** How long to wait before showing an estimate of the remaining time. */
const ESTIMATE_AFTER_MS = 1_000;

/**
 * The number of messages published so far, and the completed fraction of the work (0 to 1, or `null` if the
 * total is unknown).
 */
export interface PublishProgress {
  readonly published: number;
  readonly fraction: number | null;
}

/**
 * Redraws a progress line periodically until `end()` is called. Shows nothing unless standard error is a
 * terminal.
 */
export class ProgressLine {
  readonly #progress: () => PublishProgress;
  readonly #label: string;
  readonly #timer: NodeJS.Timeout | undefined;
  readonly #begunMs = performance.now();

  /** `label` follows the count in the line, as in "1,200 published". */
  constructor(progress: () => PublishProgress, label = "published") {
    this.#label = label;
    this.#progress = progress;
    if (process.stderr.isTTY) this.#timer = setInterval(() => this.#show(), SHOWN_EVERY_MS).unref();
  }

  /** Prints `text` on standard output, and redraws the progress line below it. */
  async printAbove(text: string): Promise<void> {
    this.#clear();
    await print(text);
    this.#show();
  }

  end(): void {
    clearInterval(this.#timer);
    this.#clear();
  }

  #clear(): void {
    if (this.#timer !== undefined) process.stderr.write(CLEAR_LINE);
  }

  #show(): void {
    if (this.#timer === undefined) return;
    const text = progressText(this.#progress(), performance.now() - this.#begunMs, this.#label);
    process.stderr.write(`${CLEAR_LINE}${text}`);
  }
}

/**
 * Formats the progress line: the message count and rate, plus a bar and the remaining time if the total is
 * known.
 */
export function progressText(
  { published, fraction }: PublishProgress,
  elapsedMs: number,
  label = "published",
): string {
  const rate = formatNumber(Math.round((published * 1_000) / Math.max(elapsedMs, 1)));
  const done = `${formatNumber(published)} ${label}, ${rate}/s`;
  if (fraction === null) return done;
  const filled = Math.min(BAR_WIDTH, Math.round(fraction * BAR_WIDTH));
  const bar = `[${"#".repeat(filled)}${" ".repeat(BAR_WIDTH - filled)}]`;
  if (fraction === 0 || fraction >= 1 || elapsedMs < ESTIMATE_AFTER_MS) return `${bar} ${done}`;
  return `${bar} ${done}, ${formatSpan((elapsedMs / fraction) * (1 - fraction))} to go`;
}
