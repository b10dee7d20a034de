/** Generates the benchmark's inputs from a seed. */
import { createHash } from "node:crypto";
import { seededRandom } from "../../lib/support.ts";
import { at } from "../stores/store.ts";

export class Inputs {
  readonly #random: () => number;

  /** Each purpose has its own sequence, so that a row gets the same inputs whichever other rows are selected. */
  constructor(seed: number, purpose: string) {
    this.#random = seededRandom(createHash("sha256").update(`${seed} ${purpose}`).digest().readUInt32BE());
  }

  below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }

  pick<Item>(items: readonly Item[]): Item {
    return at(items, this.below(items.length));
  }

  /** Returns 12 hexadecimal digits, like a MAC address. */
  id(): string {
    return Buffer.from(Array.from({ length: 6 }, () => this.below(256))).toString("hex");
  }

  /** Returns a sensor's reading as about 60 bytes of JSON. Its `power` is below 3,000. */
  reading(): string {
    return JSON.stringify({ power: this.below(3_000), temperature: this.below(400) / 10, tag: this.id() });
  }

  readings(count: number): string[] {
    return Array.from({ length: count }, () => this.reading());
  }

  /** Returns bytes that do not compress. */
  bytes(count: number): Buffer {
    return createHash("shake256", { outputLength: count }).update(this.id()).digest();
  }
}
