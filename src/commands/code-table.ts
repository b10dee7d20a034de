/** Finds the codec of a command by the bytes that lead it. */

import type { CommandCodec } from "../base/codec/command-codec.js";
import { assertInvariant } from "../base/errors.js";
import { ACTOR, SAME_ACTOR } from "./format.js";

type Coded = Pick<CommandCodec<unknown>, "code" | "flagBits">;

/** By the first byte: a codec, or a list of them by the second byte. */
export type CodeTable<Codec> = readonly (Codec | (Codec | undefined)[] | undefined)[];

/** Throws if the same bytes would lead two commands, or a command and an actor, because the log would then be misread. */
export function codeTable<Codec extends Coded>(codecs: readonly Codec[]): CodeTable<Codec> {
  return Array.from({ length: 256 }, (_, first) => {
    const led = codecs.filter(({ code, flagBits = 0 }) => (first & ~flagBits) === code[0]);
    if (led.length === 0) return undefined;
    assertInvariant(![0, ACTOR, SAME_ACTOR].includes(first), `the code ${first} is reserved`);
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
