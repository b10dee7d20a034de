/** Sizes and times as people write them: `64MiB`, `1h30m`, or a plain number of the base unit. Pure. */

type Units = ReadonlyMap<string, number>;

function unitsOf(rows: readonly (readonly [factor: number, names: string])[]): Units {
  return new Map(rows.flatMap(([factor, names]) => names.split(" ").map((name) => [name, factor] as const)));
}

/** A single letter counts 1024s, as for Docker, systemd and nginx. `Gi` is how Kubernetes writes it. */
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

/** A year is 365 days, as for Prometheus. There are no months: they differ in length, and `M` is a minute. */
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

/** The units of several parts must get smaller: `1m1h` and `5m5m` are typing mistakes. */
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

/** Bytes from `10485760`, `10MiB` or `10M` (1024s) or `10MB` (1000s), in any case; `undefined` when it is none of these. */
export function parseBytes(text: string): number | undefined {
  return quantity(text, BYTE_UNITS, 1, 1);
}

/** Gets a sentence about something that is valid, but probably not what was meant. */
export type Warn = (warning: string) => void;

export interface DurationRule {
  /** What a plain number counts. Left out, a unit is needed. */
  readonly plain?: "ms" | "s";
  readonly mostMs?: number;
}

const MONTH_MS = 30 * DAY_MS;

/**
 * Milliseconds from `1500ms`, `90s`, `1h30m`, `7d`, `1w`, `1y` or `30 days`; `undefined` for anything else, and above the
 * rule's limit. Every duration is read here, and no caller can leave out `onWarning`. That gets the end of a sentence ("is read
 * as ...") for a valid time that other programs read differently, and warns or throws.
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

/** For mosquitto and MQTT a plain number counts seconds. */
function warningOfNumber(text: string, mostMs: number): string | undefined {
  const number = Number(text);
  if (number === 0 || number * 1_000 > mostMs) return undefined;
  const seconds = number >= 1_000 ? ` (${number / 1_000}s)` : "";
  return `is read as ${text} milliseconds${seconds}; write ${text}s if you mean seconds, or ${text}ms to keep it`;
}

/** For systemd and Grafana `6M` is six months. A setting that allows less than a month needs no warning. */
function warningOfMinutes(text: string, mostMs: number): string | undefined {
  // Behind hours or days it is plainly minutes, as in `1H30M`.
  const months = Number(/^(?:[\d.]+\s*[yY][a-zA-Z]*\s*)?([\d.]+)\s*M(?![A-Za-z])/.exec(text)?.[1]);
  if (!(months > 0 && MONTH_MS <= mostMs)) return undefined;
  const meant = months === 1 ? "a month" : `${months} months`;
  return `is read with M as minutes; write ${Math.round(months * 30)}d if you mean ${meant}, or ${months}m to keep it`;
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

/** The shortest exact way to write a size: `64MiB`; reads back as the same number. */
export function formatBytes(bytes: number): string {
  return inLargestUnit(bytes, SIZES);
}

/** A rounded size for display: `12 bytes`, `111.2KiB`, one decimal at most. */
export function approximateBytes(bytes: number): string {
  for (const [unit, factor] of SIZES) {
    // A size that rounds up to the next unit is written in that unit.
    if (bytes >= factor * (1 - 1 / 20_480) && bytes >= 1024)
      return `${Math.round((bytes * 10) / factor) / 10}${unit}`;
  }
  return bytes === 1 ? "1 byte" : `${bytes} bytes`;
}

/** The shortest exact way to write a time: `24h`; reads back as the same number. Days are written from two on. */
export function formatDurationMs(ms: number): string {
  if (ms >= 2 * DAY_MS && ms % DAY_MS === 0) return `${ms / DAY_MS}d`;
  return inLargestUnit(ms, [
    ["h", 3_600_000],
    ["m", 60_000],
    ["s", 1_000],
    ["ms", 1],
  ]);
}
