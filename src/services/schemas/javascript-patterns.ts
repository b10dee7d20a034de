/**
 * Rewrites the parts of a pattern that mean something else in RE2 than in JavaScript, whose meaning JSON Schema uses.
 * RE2's `.` matches a carriage return, its `\s` only ASCII, and it has other names for Unicode properties.
 */

/** Matches an escape, a POSIX class, the start of a class, a group's start with its modifiers, or one character. */
const TOKEN = /\\[pP]\{[^}]*\}|\\.|\[:\^?\w+:\]|\[\^?|\(\?[ims]*(?:-[ims]*)?:|./gsu;
const CODE_POINT_MAX = 0x10ffff;
/** The code points are tried in blocks of this size. A block has only one kind of surrogate, so none pair up. */
const BLOCK = 0x400;

const knownRanges = new Map<string, string>();

export function withJavaScriptMeaning(source: string): string {
  let isInClass = false;
  /** For each open group, whether it has the modifier `s`, with which `.` matches everything. */
  const dotAll = [source.startsWith("(?s)")];
  return source.replace(TOKEN, (token) => {
    if (/^\\[sSpP]/.test(token) || (token === "." && !isInClass && !dotAll.at(-1))) {
      const ranges = rangesOf(token);
      return ranges === undefined ? token : isInClass ? ranges : `[${ranges}]`;
    }
    if (isInClass) {
      isInClass = token !== "]";
      return token === "\\b" ? "\\x08" : token;
    }
    isInClass = token === "[" || token === "[^";
    if (token === ")") dotAll.pop();
    else if (token.startsWith("(")) dotAll.push(token.includes("s") ? !/-.*s/.test(token) : !!dotAll.at(-1));
    return token;
  });
}

/** Asks JavaScript which code points an escape matches. Returns `undefined` for one that only RE2 knows. */
function rangesOf(token: string): string | undefined {
  let pattern: RegExp;
  try {
    pattern = new RegExp(`${token}+`, "gu");
  } catch {
    return undefined;
  }
  return knownRanges.getOrInsertComputed(token, () => {
    const ranges: [first: number, last: number][] = [];
    const block = new Array<number>(BLOCK);
    for (let start = 0; start <= CODE_POINT_MAX; start += BLOCK) {
      for (let at = 0; at < BLOCK; at += 1) block[at] = start + at;
      const width = start > 0xffff ? 2 : 1;
      for (const { index, 0: text } of String.fromCodePoint(...block).matchAll(pattern)) {
        const [first, last] = [start + index / width, start + (index + text.length) / width - 1];
        const previous = ranges.at(-1);
        if (previous?.[1] === first - 1) previous[1] = last;
        else ranges.push([first, last]);
      }
    }
    return ranges.map((range) => range.map((point) => `\\u{${point.toString(16)}}`).join("-")).join("");
  });
}
