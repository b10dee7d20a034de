/** The interface for random numbers. It is injected, so that one seed determines a whole simulation. */
import { randomBytes } from "node:crypto";

export interface Random {
  /** Returns a random number from 0 (inclusive) to 1 (exclusive). */
  unit(): number;
  /** Returns a random string of `length` characters from [a-z0-9]. */
  tag(length: number): string;
}

const ALPHABET = "abcdefghijklmnopqrstuvwxyz0123456789";

/** Creates a `Random` from `unit`, a generator of numbers from 0 (inclusive) to 1 (exclusive). */
export function randomFrom(unit: () => number): Random {
  const character = (): string => ALPHABET.charAt(Math.floor(unit() * ALPHABET.length));
  return { unit, tag: (length) => Array.from({ length }, character).join("") };
}

/** A `Random` backed by the operating system's cryptographically secure generator. */
export const systemRandom = randomFrom(() => randomBytes(6).readUIntBE(0, 6) / 2 ** 48);
