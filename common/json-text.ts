/** Measures JSON text without parsing it, because the parsed form can take fifty times as much memory. */

/** Returns the index of the quote that closes the JSON string opened at `start`, or the text's length if there is none. */
export function endOfString(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at !== -1; at = text.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (text[at - backslashes - 1] === "\\") backslashes += 1;
    if (backslashes % 2 === 0) return at;
  }
  return text.length;
}

/** Returns whether the text begins an object or an array with more than about `valuesMax` values, at any depth. */
export function hasMoreValues(text: string, valuesMax: number): boolean {
  if (text.length <= valuesMax || !/^\s*[[{]/.test(text)) return false;
  let values = 0;
  for (let at = 0; at < text.length && values <= valuesMax; at += 1) {
    const character = text[at];
    if (character === '"') at = endOfString(text, at);
    else if (character === "," || character === "{" || character === "[") values += 1;
  }
  return values > valuesMax;
}
