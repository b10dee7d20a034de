/** A lookup table from a command's leading type code to its codec. */

import type { CommandCodec } from "../base/codec/command-codec.ts";
import { assertInvariant } from "../base/errors.ts";
import { ACTOR, CANNOT_BE_TOLD, SAME_ACTOR, VIOLATION } from "./format.ts";

type Coded = Pick<CommandCodec<unknown>, "code" | "flagBits">;

/**
 * Codecs indexed by the first byte of a command's type code. For two-byte codes, the entry is an array
 * indexed by the second byte.
 */
export type CodeTable<Codec> = readonly (Codec | (Codec | undefined)[] | undefined)[];

/**
 * Builds the lookup table from the type code that begins each command in a Raft log entry to that command's
 * codec. Throws if two commands share a code or one uses a reserved code, because the log would then be
 * misread.
 */
export function codeTable<Codec extends Coded>(codecs: readonly Codec[]): CodeTable<Codec> {
  return Array.from({ length: 256 }, (_, first) => {
    const led = codecs.filter(({ code, flagBits = 0 }) => (first & ~flagBits) === code[0]);
    if (led.length === 0) return undefined;
    assertInvariant(
      ![0, ACTOR, SAME_ACTOR, VIOLATION, CANNOT_BE_TOLD].includes(first),
      `the code ${first} is reserved`,
    );
    if (led.length === 1 && led[0]?.code.length === 1) return led[0];
    const bySecond: (Codec | undefined)[] = [];
    for (const codec of led) {
      const [, second] = codec.code;
      assertInvariant(
        second !== undefined && bySecond[second] === undefined,
        `two commands have the code ${codec.code.join(" ")}`,
      );
      bySecond[second] = codec;
    }
    return bySecond;
  });
}
