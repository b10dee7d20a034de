/**
 * Pure functions for shell completion that split a partial command line into words, and escape text to insert
 * into it. Nothing is expanded or executed.
 */

export interface TypedLine {
  /** The complete words before the cursor, with quoting removed. */
  readonly words: readonly string[];
  /** The partial word at the cursor, or "" if the cursor follows a space. */
  readonly last: string;
  /** The quotation mark that is open at the cursor, or "". */
  readonly quote: string;
}

/** The characters that a backslash escapes inside quotes in bash and zsh, keyed by quotation mark. */
const ESCAPED_IN: Readonly<Record<string, string>> = { '"': '$`"\\' };
const ESCAPED_IN_FISH: Readonly<Record<string, string>> = { '"': '$"\\', "'": "'\\" };

export function splitLine(line: string, isFish = false): TypedLine {
  const escapedIn = isFish ? ESCAPED_IN_FISH : ESCAPED_IN;
  const words: string[] = [];
  let word: string | null = null;
  let quote = "";
  for (let at = 0; at < line.length; at += 1) {
    let text = line.charAt(at);
    if (quote === "" && /[ \t\n]/.test(text)) {
      if (word !== null) words.push(word);
      word = null;
      continue;
    }
    if (text === "\\" && (quote === "" || escapedIn[quote]?.includes(line.charAt(at + 1)))) {
      at += 1;
      text = line.charAt(at);
    } else if (text === quote || (quote === "" && /['"]/.test(text))) {
      quote = quote === "" ? text : "";
      text = "";
    }
    word = (word ?? "") + text;
  }
  return { words, last: word ?? "", quote };
}

/**
 * Escapes `text` for insertion into a bash command line after the open `quote` ("" if none), so that the
 * command receives exactly that text.
 */
export function escapedForBash(text: string, quote: string): string {
  if (quote === "") return text.replace(/[^\w%+,./\-\P{ASCII}]/gu, "\\$&");
  // Escape the text for the kind of quote that is open. Inside double quotes, bash has no clean way to escape
  // `!` (history expansion), so close the quotes, write `\!`, and reopen them.
  const inner =
    quote === "'" ? text.replaceAll("'", "'\\''") : text.replace(/[$`"\\]/g, "\\$&").replaceAll("!", '"\\!"');
  // If the completion starts or ends with the open quote character, double that character. Bash's Readline
  // merges such a quote with the word's own opening or closing quote, so a single one would be lost.
  return `${inner.startsWith(quote) ? quote : ""}${inner}${inner.endsWith(quote) ? quote : ""}`;
}
