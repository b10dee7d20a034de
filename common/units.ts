/**
 * Parses and formats human-readable sizes and durations, such as `64MiB`, `1h30m`, or a plain number in the
 * base unit.
 */

type Units = ReadonlyMap<string, number>;

function unitsOf(rows: readonly (readonly [factor: number, names: string])[]): Units {
  return new Map(rows.flatMap(([factor, names]) => names.split(" ").map((name) => [name, factor] as const)));
}

/**
 * The size units and their factors. Single letters are powers of 1024, as in Docker, systemd and nginx. `Gi`
 * is the Kubernetes notation.
 */
const BYTE_UNITS = unitsOf([
  [1, "b byte bytes"],
  [1024, "k ki kib"],
  [1024 ** 2, "m mi mib"],
  [1024 ** 3, "g gi gib"],
  [1024 ** 4, "t ti tib"],
  [1000, "kb"],
  [1000 ** 2, "mb"],
  [1000 ** 3, "gb"],
  [1000 ** 4, "tb"],
]);

export const DAY_MS = 86_400_000;

/**
 * The duration units and their lengths in milliseconds. A year is 365 days, as in Prometheus. Months are
 * unsupported because they vary in length, and `M` means minutes.
 */
const DURATION_UNITS = unitsOf([
  [1, "ms msec millisecond milliseconds"],
  [1_000, "s sec secs second seconds"],
  [60_000, "m min mins minute minutes"],
  [3_600_000, "h hr hrs hour hours"],
  [DAY_MS, "d day days"],
  [7 * DAY_MS, "w week weeks"],
  [365 * DAY_MS, "y year years"],
]);

const NUMBER = /^\d+(?:\.\d+)?$/;
const PARTS = /(\d+(?:\.\d+)?)\s*([a-z]+)\s*/giy;

/**
 * Parses a quantity such as `1h30m`, or returns `undefined` if it is invalid. The units must be in descending
 * order, so typos such as `1m1h` and `5m5m` are rejected.
 */
function quantity(written: string, units: Units, baseUnit: number, partsMax: number): number | undefined {
  const text = written.trim();
  if (NUMBER.test(text)) return wholeNumber(Number(text) * baseUnit);
  const parts = [...text.matchAll(PARTS)];
  if (text === "" || parts.length > partsMax || parts.map(([part]) => part).join("") !== text)
    return undefined;
  let sum = 0;
  let before = Number.POSITIVE_INFINITY;
  for (const [, digits, unit = ""] of parts) {
    const factor = units.get(unit.toLowerCase());
    if (factor === undefined || factor >= before) return undefined;
    before = factor;
    sum += Number(digits) * factor;
  }
  return wholeNumber(sum);
}

function wholeNumber(value: number): number | undefined {
  return Number.isSafeInteger(Math.round(value)) ? Math.round(value) : undefined;
}

/**
 * Parses a size such as `10485760`, `10MiB` or `10M` (powers of 1024), or `10MB` (powers of 1000), ignoring
 * case. Returns `undefined` if it is invalid.
 */
export function parseBytes(text: string): number | undefined {
  return quantity(text, BYTE_UNITS, 1, 1);
}

/** A callback that receives a warning about input that is valid but probably a mistake. */
export type Warn = (warning: string) => void;

export interface DurationRule {
  /**
   * The unit to assume for a duration written as a bare number, such as `30`. If this is omitted, bare
   * numbers are invalid.
   */
  readonly plain?: "ms" | "s";
  readonly mostMs?: number;
}

const MONTH_MS = 30 * DAY_MS;

/**
 * Parses a duration such as `1500ms`, `90s`, `1h30m`, `7d`, `1w`, `1y` or `30 days` into milliseconds.
 * Returns `undefined` if it is invalid or exceeds `rule.mostMs`.
 *
 * Calls `onWarning` with an explanation if the duration is ambiguous. For example, `6M` is minutes here but
 * months in other programs. The callback is required, so that every caller has to decide whether to warn or
 * throw.
 */
export function readDuration(written: string, rule: DurationRule, onWarning: Warn): number | undefined {
  const { plain, mostMs = Number.POSITIVE_INFINITY } = rule;
  const text = written.trim();
  if (plain === undefined && NUMBER.test(text)) return undefined;
  const ms = quantity(text, DURATION_UNITS, plain === "ms" ? 1 : 1_000, Number.POSITIVE_INFINITY);
  if (ms === undefined || ms > mostMs) return undefined;
  const warning =
    plain === "ms" && NUMBER.test(text) ? warningOfNumber(text, mostMs) : warningOfMinutes(text, mostMs);
  if (warning !== undefined) onWarning(warning);
  return ms;
}

/**
 * Returns a warning that a duration without a unit, such as `60`, is read as milliseconds. The user may mean
 * seconds, as in mosquitto and MQTT. There is no warning if that many seconds would exceed `mostMs`.
 */
function warningOfNumber(text: string, mostMs: number): string | undefined {
  const number = Number(text);
  if (number === 0 || number * 1_000 > mostMs) return undefined;
  const seconds = number >= 1_000 ? ` (${number / 1_000}s)` : "";
  return `is read as ${text} milliseconds${seconds}; write ${text}s if you mean seconds, or ${text}ms to keep it`;
}

/**
 * Returns a warning for a duration such as `6M`, which is minutes here but months in systemd and Grafana.
 * There is no warning if the setting's maximum is below a month.
 */
function warningOfMinutes(text: string, mostMs: number): string | undefined {
  // Look for an `M` that the user may have meant as months: at the start of the duration (`6M`) or after
  // years (`1y6M`). After hours or days, as in `1H30M`, it clearly means minutes.
  const months = Number(/^(?:[\d.]+\s*[yY][a-zA-Z]*\s*)?([\d.]+)\s*M(?![A-Za-z])/.exec(text)?.[1]);
  if (!(months > 0 && MONTH_MS <= mostMs)) return undefined;
  const meant = months === 1 ? "a month" : `${months} months`;
  return `is read with M as minutes; write ${Math.round(months * 30)}d if you mean ${meant}, or ${months}m to keep it`;
}

/**
 * Rewrites the months in a retention age as days, so that `readDuration` accepts it: `6 months` becomes `183d`.
 * A month is a twelfth of a year, and the result is rounded up. Other durations have no months, because a
 * schedule or a chart would drift away from the calendar.
 */
export function monthsAsDays(age: string): string {
  return age.replace(
    /(\d+(?:\.\d+)?)\s*(?:months?|mos?)(?![a-z])/gi,
    (_, months: string) => `${Math.ceil((Number(months) * 365) / 12)}d`,
  );
}

const SPELLED_UNITS = [
  ["year", 365 * DAY_MS],
  ["day", DAY_MS],
  ["hour", 3_600_000],
  ["minute", 60_000],
  ["second", 1_000],
  ["millisecond", 1],
] as const;

/** Spells a duration out exactly, such as `6 minutes` or `1 year 183 days`. */
export function spellDuration(ms: number): string {
  const parts: string[] = [];
  let rest = ms;
  for (const [unit, size] of SPELLED_UNITS) {
    const count = Math.floor(rest / size);
    rest -= count * size;
    if (count > 0) parts.push(`${count} ${unit}${count === 1 ? "" : "s"}`);
  }
  return parts.join(" ");
}

function inLargestUnit(value: number, units: readonly (readonly [string, number])[]): string {
  for (const [unit, factor] of units) {
    if (value >= factor && value % factor === 0) return `${value / factor}${unit}`;
  }
  return String(value);
}

const SIZES = [
  ["TiB", 1024 ** 4],
  ["GiB", 1024 ** 3],
  ["MiB", 1024 ** 2],
  ["KiB", 1024],
] as const;

/**
 * Formats a size in the largest unit that represents it exactly, such as `64MiB`. The result parses back to
 * the same number.
 */
export function formatExactBytes(bytes: number): string {
  return inLargestUnit(bytes, SIZES);
}

/**
 * Formats a duration in the largest unit that represents it exactly, such as `24h`. Days are used only for
 * two or more. The result parses back to the same number.
 */
export function formatDurationMs(ms: number): string {
  if (ms >= 2 * DAY_MS && ms % DAY_MS === 0) return `${ms / DAY_MS}d`;
  return inLargestUnit(ms, [
    ["h", 3_600_000],
    ["m", 60_000],
    ["s", 1_000],
    ["ms", 1],
  ]);
}
