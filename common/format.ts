/**
 * Pure functions that format numbers, sizes and durations for people, and escape text for terminals and
 * shells.
 */

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"] as const;
const STEPS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1_000],
] as const;

/**
 * The number formatter. It is created lazily, because loading locale data takes a tenth of a short CLI
 * command's run time.
 */
let numberFormat: Intl.NumberFormat | undefined;

export function formatNumber(value: number): string {
  numberFormat ??= new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });
  return numberFormat.format(value);
}

/** Formats a count with its noun, for example 1200 and "topic" as "1,200 topics". */
export function formatCount(count: number, noun: string, format = formatNumber): string {
  return `${format(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * Formats a size in binary units, for example 1536 as "1.5 KiB". The compact style is that of flags, as in "1.5KiB"
 * or "12 bytes".
 */
export function formatBytes(bytes: number, style: "spaced" | "compact" = "spaced"): string {
  // A size just below a unit gets that unit, so that rounding gives 1 MiB instead of 1,024 KiB.
  const roundedUp = bytes / (1 - 0.05 / 1024);
  const step = bytes < 1024 ? 0 : Math.min(Math.floor(Math.log2(roundedUp) / 10), UNITS.length - 1);
  const size = bytes / 1024 ** step;
  if (style === "compact")
    return step === 0 ? formatCount(bytes, "byte", String) : `${Math.round(size * 10) / 10}${UNITS[step]}`;
  return `${formatNumber(size)} ${UNITS[step]}`;
}

/** Formats a duration, for example 90000 as "1.5 min". Durations below a second are shown in milliseconds. */
export function formatSpan(ms: number): string {
  const [unit, size] = STEPS.find(([, step]) => Math.abs(ms) >= step) ?? ["ms", 1];
  return `${formatNumber(ms / size)} ${unit}`;
}

/** Formats a number of messages that may be only a lower bound, or 0 if it is not known at all. */
export function formatMessageCount({ count, countExact }: { count: number; countExact: boolean }): string {
  if (count === 0) return "an unknown number of messages";
  return `${countExact ? "" : "at least "}${formatCount(count, "message")}`;
}

/**
 * Matches characters that are unsafe to print on a terminal: control characters other than line feed and tab,
 * bidirectional controls, and line and paragraph separators.
 */
const UNSAFE = /[^\P{Cc}\t\n]|[\p{Bidi_Control}\p{Zl}\p{Zp}]/gu;

/**
 * Replaces characters that are unsafe on a terminal with `\uXXXX`. It can also be applied to the output of
 * `JSON.stringify`. There such characters occur only inside strings, where the escape stands for the same
 * character.
 */
export function escaped(text: string): string {
  return text.replace(UNSAFE, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/**
 * Matches a shell word that needs no quotes. It must not start with `=`, which zsh expands, or with `%`,
 * which fish expands.
 */
const BARE_WORD = /^[\w@+:,./-][\w@%+=:,./-]*$/;
/**
 * Matches characters that single quotes do not protect in every shell. fish interprets `\'` and `\\` inside
 * single quotes, and a pasted control character acts as a key press.
 */
const UNQUOTABLE = new RegExp(`['\\\\\\t]|${UNSAFE.source}`, "gu");

/** Quotes `text`, if necessary, so that bash, zsh and fish all read it as one literal word. */
export function quoted(text: string): string {
  if (BARE_WORD.test(text)) return text;
  return `'${text.replace(UNQUOTABLE, (one) => `'${"'\\".includes(one) ? `\\${one}` : shellPrintfExpression(one)}'`)}'`;
}

/**
 * Returns an ASCII-only shell expression that produces `character` with `printf`. fish supports the
 * `"$(...)"` syntax since 3.4; older versions reject the command line.
 */
export function shellPrintfExpression(character: string): string {
  const bytes = [...new TextEncoder().encode(character)];
  return `"$(printf '${bytes.map((byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("")}')"`;
}
