/**
 * The fuzzing loop: pick an input from the corpus, mutate it, and run it. An input that adds coverage joins the corpus. A failure
 * is shrunk, and reported once as a finding. Without coverage, the loop only mutates the inputs that it was given.
 */
import type { Random } from "../../src/base/runtime/random.ts";
import { seededRandom } from "../support/seeded-random.ts";
import { minimised, type Reached } from "./corpus.ts";
import type { Coverage } from "./coverage.ts";
import { Mutator, type Words } from "./mutator.ts";
import { allocationMax, Broken, type Target } from "./target.ts";

export interface Finding {
  readonly input: Buffer;
  readonly what: string;
  readonly stack: string;
}

export interface FuzzerOptions {
  readonly target: Target;
  readonly seed: number;
  /** The coverage that guides the fuzzer, or `null` to fuzz without guidance. */
  readonly coverage: Coverage | null;
  /** Called before each input runs, so that the input behind a hang or a crash is known. */
  readonly onInput?: (input: Buffer) => void;
  readonly onFinding: (finding: Finding) => void;
  /** Called for each input that adds coverage. */
  readonly onNew?: (input: Buffer) => void;
}

export interface FuzzFigures {
  readonly inputs: number;
  readonly corpus: number;
  readonly longestMs: number;
  /** The peak size of the heap and buffers together, in bytes. */
  readonly memoryPeak: number;
  /** The largest single allocation that any input caused, in bytes. */
  readonly allocationPeak: number;
}

/** An input that takes this long on every retry is reported as a bug. */
const SLOW_MS = 300;
/** An input that takes longer than this is retried, because another process may have had the CPU. */
const DOUBTFUL_MS = 10;
const SLOW_TRIES = 4;
/** The number of inputs between memory checks. */
const LOOK_EVERY = 512;
const MEMORY_MAX_BYTES = 512 * 1024 * 1024;
/** The memory limit for the whole process, including memory outside the heap. */
const RESIDENT_MAX_BYTES = 1024 * 1024 * 1024;
/** The maximum number of attempts to shorten a failing input. Further attempts rarely help. */
const SHORTENING_TRIES = 400;
const EMPTY = Buffer.alloc(0);

export class Fuzzer {
  readonly #options: FuzzerOptions;
  readonly #random: Random;
  readonly #mutator: Mutator;
  readonly #corpus: Reached[] = [];
  readonly #told = new Set<string>();
  #inputs = 0;
  #longestMs = 0;
  #memoryPeak = 0;
  #allocationPeak = 0;

  constructor(options: FuzzerOptions) {
    this.#options = options;
    this.#random = seededRandom(options.seed);
    const { target, coverage } = options;
    // `compared` is a getter, because its values change with each input.
    const words: Words = {
      dictionary: target.dictionary ?? [],
      literals: coverage?.literals ?? [],
      get compared() {
        return coverage?.compared ?? [];
      },
    };
    this.#mutator = new Mutator(this.#random, target.inputBytesMax, words);
  }

  get figures(): FuzzFigures {
    return {
      inputs: this.#inputs,
      corpus: this.#corpus.length,
      longestMs: this.#longestMs,
      memoryPeak: this.#memoryPeak,
      allocationPeak: this.#allocationPeak,
    };
  }

  /** Runs known inputs, and adds those with new coverage to the corpus. */
  async take(inputs: readonly Uint8Array[]): Promise<void> {
    for (const input of inputs) await this.#try(Buffer.from(input), true);
  }

  /** Runs `count` mutated inputs. */
  async run(count: number): Promise<void> {
    for (let i = 0; i < count; i += 1) await this.#try(this.#next(), false);
  }

  /** Returns the minimized corpus. */
  smallest(): Buffer[] {
    return this.#options.coverage === null ? this.#corpus.map(({ input }) => input) : minimised(this.#corpus);
  }

  #next(): Buffer {
    const parent = this.#parent();
    const other = this.#corpus[this.#mutator.below(this.#corpus.length)]?.input ?? EMPTY;
    const input = this.#mutator.mutate(parent, other);
    if (this.#mutator.below(2) === 0) this.#options.target.repair?.(input);
    return input;
  }

  /** Picks an input to mutate. It favours the newest, because they are more likely to lead to new coverage. */
  #parent(): Buffer {
    const { length } = this.#corpus;
    const newest = Math.max(1, length >> 3);
    const at =
      this.#mutator.below(3) === 0 ? length - 1 - this.#mutator.below(newest) : this.#mutator.below(length);
    return this.#corpus[at]?.input ?? EMPTY;
  }

  async #try(input: Buffer, isKnown: boolean): Promise<void> {
    const { coverage, onInput, onNew } = this.#options;
    onInput?.(input);
    this.#inputs += 1;
    const begunMs = performance.now();
    const error = await this.#outcome(input);
    const tookMs = performance.now() - begunMs;
    if (this.#inputs % LOOK_EVERY === 0) this.#lookAtMemory(input);
    if (coverage === null) {
      if (isKnown) this.#corpus.push({ input, features: [] });
    } else {
      this.#allocationPeak = Math.max(this.#allocationPeak, coverage.largestAllocation);
      if (coverage.isNew()) {
        this.#corpus.push({ input: Buffer.from(input), features: coverage.features() });
        onNew?.(input);
      }
    }
    if (error !== null) await this.#found(input, error);
    else if (tookMs > this.#longestMs) await this.#judgeTime(input, tookMs);
  }

  /** Runs an input, and returns its failure, if any. */
  async #outcome(input: Buffer): Promise<Error | null> {
    const { target, coverage } = this.#options;
    // Pass a copy, because a decoder may keep or modify its input.
    const copy = Buffer.from(input);
    if (target.prepare !== undefined) await target.prepare();
    coverage?.begin();
    try {
      const running = target.run(copy);
      if (running !== undefined) await running;
    } catch (error) {
      return error instanceof Error ? error : new Broken(`threw ${String(error)}`);
    }
    const taken = coverage?.largestAllocation ?? 0;
    if (taken <= allocationMax(target, input.length)) return null;
    return new Broken(`${taken} bytes were taken at once for an input of ${input.length}`);
  }

  async #judgeTime(input: Buffer, tookMs: number): Promise<void> {
    let leastMs = tookMs;
    for (let i = 0; i < SLOW_TRIES && leastMs > DOUBTFUL_MS; i += 1) {
      const [begunMs, ownBegunMs] = [performance.now(), ownTimeMs()];
      await this.#outcome(input);
      leastMs = Math.min(leastMs, performance.now() - begunMs, ownTimeMs() - ownBegunMs);
    }
    this.#longestMs = Math.max(this.#longestMs, leastMs);
    if (leastMs > SLOW_MS) this.#tell(input, new Broken("an input takes too long"));
  }

  #lookAtMemory(input: Buffer): void {
    const { heapUsed, arrayBuffers, rss } = process.memoryUsage();
    this.#memoryPeak = Math.max(this.#memoryPeak, heapUsed + arrayBuffers);
    if (heapUsed + arrayBuffers > MEMORY_MAX_BYTES || rss > RESIDENT_MAX_BYTES)
      this.#tell(input, new Broken("memory grows without end"));
  }

  async #found(input: Buffer, error: Error): Promise<void> {
    const key = keyOf(error);
    if (this.#told.has(key)) return;
    this.#tell(await this.#shortened(input, key), error);
  }

  #tell(input: Buffer, error: Error): void {
    const key = keyOf(error);
    if (this.#told.has(key)) return;
    this.#told.add(key);
    this.#options.onFinding({ input, what: `${error.name}: ${error.message}`, stack: error.stack ?? "" });
  }

  /** Shrinks an input by removing the parts that are not needed for the same failure. */
  async #shortened(input: Buffer, key: string): Promise<Buffer> {
    let best = input;
    let tries = SHORTENING_TRIES;
    for (let piece = best.length >> 1; piece >= 1 && tries > 0; piece >>= 1) {
      for (let at = 0; at + piece <= best.length && tries > 0; tries -= 1) {
        const shorter = Buffer.concat([best.subarray(0, at), best.subarray(at + piece)]);
        const error = await this.#outcome(shorter);
        if (error !== null && keyOf(error) === key) best = shorter;
        else at += piece;
      }
    }
    return best;
  }
}

/** A key that is equal for errors that probably have the same cause. */
function keyOf(error: Error): string {
  const frames = (error.stack ?? "").split("\n").filter((line) => /^\s+at /.test(line));
  return `${error.name} ${error.message.replace(/\d+/g, "#").slice(0, 80)} ${frames[0] ?? ""}`;
}

/** The time that this process has spent computing or waiting for events. It excludes waiting for a free CPU. */
function ownTimeMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000 + performance.eventLoopUtilization().idle;
}
