/** Numbers, sizes and spans of time as people read them, and text that is safe for a terminal or a shell. Pure. */

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"] as const;
const STEPS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1_000],
] as const;

/** Made on first use: loading the locale data takes a tenth of a short command's time. */
let numberFormat: Intl.NumberFormat | undefined;

export function formatNumber(value: number): string {
  numberFormat ??= new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });
  return numberFormat.format(value);
}

/** 1200 and "topic" as "1,200 topics". */
export function formatCount(count: number, noun: string): string {
  return `${formatNumber(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/** 1536 as "1.5 KiB". */
export function formatBytes(bytes: number): string {
  const step = bytes < 1 ? 0 : Math.min(Math.floor(Math.log2(bytes) / 10), UNITS.length - 1);
  return `${formatNumber(bytes / 1024 ** step)} ${UNITS[step]}`;
}

/** 90000 as "1.5 min"; below a second as milliseconds. */
export function formatSpan(ms: number): string {
  const [unit, size] = STEPS.find(([, step]) => Math.abs(ms) >= step) ?? ["ms", 1];
  return `${formatNumber(ms / size)} ${unit}`;
}

/** Characters that command a terminal, break a line or turn the text around them; not the line feed and the tab. */
const UNSAFE = /[^\P{Cc}\t\n]|[\p{Bidi_Control}\p{Zl}\p{Zp}]/gu;

/** Writes the unsafe characters as `\uXXXX`. JSON keeps its meaning, since it has them only within strings. */
export function escaped(text: string): string {
  return text.replace(UNSAFE, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** zsh expands a leading `=`, and fish a leading `%`. */
const BARE_WORD = /^[\w@+:,./-][\w@%+=:,./-]*$/;
/** fish reads `\'` and `\\` within single quotes too. A pasted control character acts as a key, also within quotes. */
const UNQUOTABLE = new RegExp(`['\\\\\\t]|${UNSAFE.source}`, "gu");

/** One word that bash, zsh and fish all read as this text, quoted where that is needed. */
export function quoted(text: string): string {
  if (BARE_WORD.test(text)) return text;
  return `'${text.replace(UNQUOTABLE, (one) => `'${"'\\".includes(one) ? `\\${one}` : spelledOut(one)}'`)}'`;
}

/** A character as shell code in plain ASCII. fish has `"$(...)"` from 3.4 on; an older one refuses the line. */
export function spelledOut(character: string): string {
  const bytes = [...new TextEncoder().encode(character)];
  return `"$(printf '${bytes.map((byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("")}')"`;
}
