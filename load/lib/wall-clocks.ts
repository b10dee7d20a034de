/** Sets the wall clocks of nodes from outside, while they run or before they start. Their monotonic clocks stay right. */
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { sourceFile } from "./paths.ts";

export class WallClocks {
  readonly #file: string;

  constructor(directory: string) {
    this.#file = join(directory, "clocks.json");
    this.set(0);
  }

  /** The Node.js options that make a node use these clocks. */
  get nodeArgs(): string[] {
    const module = pathToFileURL(sourceFile("load", "lib", "settable-clock.ts"));
    return ["--import", `${module}?file=${encodeURIComponent(this.#file)}`];
  }

  /** Offsets all clocks by `offsetMs`. With `nodeId`, it offsets only that member's clock, and resets the others. */
  set(offsetMs: number, nodeId?: number): void {
    writeFileSync(`${this.#file}.new`, JSON.stringify({ [nodeId ?? "all"]: offsetMs }));
    renameSync(`${this.#file}.new`, this.#file);
  }
}
