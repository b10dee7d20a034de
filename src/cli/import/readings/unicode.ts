/**
 * A letter such as "é" can be one character or two, and macOS often writes the latter. An import writes each such
 * letter as it first met it, in the flags or in the file. Both spellings are then one name, and a file that has
 * only one keeps it, as a device that publishes to the same topic does.
 */
import type { CsvOptions, ReadingOptions } from "./options.ts";

type NamingFlags = ReadingOptions & Pick<CsvOptions, "time" | "text" | "missing">;

/** Matches a letter with its accents, or a Korean syllable, unless it is plain ASCII. */
const LETTER = /\P{M}[\p{M}\u1160-\u11ff]+|\P{ASCII}/gu;
/** Bounds the memory of `spellings`. It is far above the number of letters in any script. */
const LETTERS_MAX = 100_000;

/** The first spelling of each letter in the current import, by its composed form (NFC). */
const spellings = new Map<string, string>();

/** Returns a text with each letter spelled as it first was in the current import. */
export function normalize(text: string): string {
  if (!/\P{ASCII}/u.test(text)) return text;
  return text.replace(LETTER, (letter) => {
    const composed = letter.normalize();
    if (!spellings.has(composed) && spellings.size < LETTERS_MAX) spellings.set(composed, letter);
    return spellings.get(composed) ?? letter;
  });
}

/**
 * Begins an import, and normalizes what its flags say about the file. The topics and fields to store in stay as
 * they were typed.
 */
export function withNormalizedNames<Options extends NamingFlags>(given: Options): Options {
  spellings.clear();
  const placeholders = (text: string): string => text.replace(/\{[^{}]+\}/g, normalize);
  const lists = (["where", "field", "ignore", "scale", "time", "text", "missing"] as const).map((flag) => [
    flag,
    given[flag]?.map(normalize),
  ]);
  return {
    ...given,
    ...Object.fromEntries(lists),
    topic: given.topic && placeholders(given.topic),
    rename: given.rename?.map((text) => placeholders(text.replace(/^.+=/, normalize))),
  };
}
