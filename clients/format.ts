/** Numbers, sizes and times as people read them, and words as a shell reads them. Pure. */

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

/** Hours, minutes and seconds of the day. */
export function formatClock(date: Date): string {
  return date.toLocaleTimeString("en-GB");
}

/** The same with milliseconds: messages come close together. */
export function formatTime(date: Date): string {
  return `${formatClock(date)}.${String(date.getMilliseconds()).padStart(3, "0")}`;
}

/** Quotes for a POSIX shell, where that is needed. */
export function quoted(text: string): string {
  return /^[\w@%+:,./-][\w@%+=:,./-]*$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
