/** Lets hours or days pass for a node's process in a moment, with libfaketime. */
import { existsSync, readdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const LIBRARIES = "/usr/lib";

/** Returns the path of libfaketime, or `null` if it is not installed. */
export function faketimeLibrary(): string | null {
  const found = existsSync(LIBRARIES) ? readdirSync(LIBRARIES) : [];
  const paths = found.map((name) => join(LIBRARIES, name, "faketime", "libfaketimeMT.so.1"));
  return paths.find((path) => existsSync(path)) ?? null;
}

/** Shifts both the wall clock and the monotonic clock, so a running node counts the shift as running time. */
export class ShiftedClock {
  /** The command that wraps a process which is to use this clock. */
  readonly launcher: readonly string[];
  readonly #file: string;
  #hours = 0;

  /**
   * With `isCached`, the process sees a shift up to a second late. Otherwise it reads a file whenever it reads a clock,
   * which makes a busy node several times slower.
   */
  constructor(directory: string, { isCached = false } = {}) {
    const library = faketimeLibrary();
    if (library === null) throw new Error("not installed: libfaketime (package faketime)");
    this.#file = join(directory, "clock");
    this.launcher = [
      "env",
      `LD_PRELOAD=${library}`,
      "DONT_FAKE_MONOTONIC=0",
      isCached ? "FAKETIME_CACHE_DURATION=1" : "FAKETIME_NO_CACHE=1",
      `FAKETIME_TIMESTAMP_FILE=${this.#file}`,
    ];
    this.advance(0);
  }

  advance(hours: number): void {
    this.#hours += hours;
    // Replace the file atomically, because a process that read an empty one would see its clocks go back.
    writeFileSync(`${this.#file}.new`, `+${this.#hours}h\n`);
    renameSync(`${this.#file}.new`, this.#file);
  }
}
