/** Port: random numbers. They are injected, so that one seed decides a whole simulation. */
import { randomBytes } from "node:crypto";

export interface Random {
  /** A number from 0 (included) to 1 (excluded). */
  unit(): number;
  /** `length` characters of [a-z0-9]. */
  tag(length: number): string;
}

const ALPHABET = "abcdefghijklmnopqrstuvwxyz0123456789";

/** A `Random` that draws from `unit`. */
export function randomFrom(unit: () => number): Random {
  const character = (): string => ALPHABET.charAt(Math.floor(unit() * ALPHABET.length));
  return { unit, tag: (length) => Array.from({ length }, character).join("") };
}

/** From the operating system's secure generator. */
export const systemRandom = randomFrom(() => randomBytes(6).readUIntBE(0, 6) / 2 ** 48);
