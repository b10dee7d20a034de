/** Tests that a table in any CSV dialect is read correctly, or else that the error names a flag that fixes the problem. */
import { gzipSync } from "node:zlib";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { sample } from "../../support/effort.ts";
import { preview } from "./support.ts";

/** Locales with their order of dates and their decimal mark. `Intl` formats the cells. */
const LOCALES = [
  ["en-US", "mdy", "point"],
  ["en-GB", "dmy", "point"],
  ["en-IN", "dmy", "point"],
  ["de-DE", "dmy", "comma"],
  ["de-CH", "dmy", "point"],
  ["fr-FR", "dmy", "comma"],
  ["nl-NL", "dmy", "comma"],
  ["pt-BR", "dmy", "comma"],
  ["sv-SE", "ymd", "comma"],
  ["ja-JP", "ymd", "point"],
] as const;

/** The ways to encode a file, each with the flag that it needs. */
const ENCODERS: readonly (readonly [encode: (text: string) => Buffer, flag: string])[] = [
  [(text) => Buffer.from(text), ""],
  [(text) => Buffer.from(`\ufeff${text}`), ""],
  [(text) => Buffer.from(`\ufeff${text}`, "utf16le"), ""],
  [(text) => Buffer.from(text, "utf16le").swap16(), "--encoding utf-16be"],
  [
    (text) =>
      Buffer.from(text.replaceAll("\u202f", "\xa0").replaceAll("−", "-").replaceAll("’", "\x92"), "latin1"),
    "--encoding windows-1252",
  ],
  [(text) => gzipSync(text), ""],
];

const ways = fc.record({
  locale: fc.constantFrom(...LOCALES),
  timeZone: fc.constantFrom("UTC", "Europe/Berlin", "America/New_York", "Asia/Kathmandu"),
  year: fc.constantFrom("numeric", "2-digit"),
  separator: fc.constantFrom(",", ";", "\t", "|"),
  lineEnd: fc.constantFrom("\n", "\r\n", "\r"),
  encoder: fc.constantFrom(...ENCODERS),
  unit: fc.constantFrom("", " kWh"),
  useGrouping: fc.boolean(),
  quotesAll: fc.boolean(),
  splitsTime: fc.boolean(),
  hasTimeLast: fc.boolean(),
  hasTitle: fc.boolean(),
  hasTotal: fc.boolean(),
  hasEmptyColumn: fc.boolean(),
});

/** Generates readings in any order. They avoid the hour that repeats when DST ends, which can be read only from sorted rows. */
const tables = fc.uniqueArray(
  fc.record({
    timeMs: fc.nat(280 * 1_440).map((minute) => Date.UTC(2025, 0) + 60_000 * minute),
    value: fc
      .tuple(fc.integer({ min: -9_999, max: 2_000_000 }), fc.nat(3))
      .map(([digits, decimals]) => digits / 10 ** decimals),
  }),
  { minLength: 1, maxLength: 6, selector: ({ timeMs }) => timeMs },
);

it("a random table in any CSV dialect is read correctly, or the error suggests a flag that makes it readable", async () => {
  const property = fc.property(tables, ways, async (table, way) => {
    const { timeZone, year, useGrouping, separator } = way;
    const [locale, order, mark] = way.locale;
    const dates = new Intl.DateTimeFormat(locale, { timeZone, year, month: "numeric", day: "numeric" });
    const clocks = new Intl.DateTimeFormat(locale, { timeZone, timeStyle: "short" });
    const numbers = new Intl.NumberFormat(locale, { useGrouping });
    const line = (date: string, clock: string, value: string): string => {
      const time = way.splitsTime ? [date, clock] : [`${date} ${clock}`];
      const cells = way.hasTimeLast ? [value, ...time] : [...time, value];
      if (way.hasEmptyColumn) cells.push("");
      return cells
        .map((cell) => (way.quotesAll || cell.includes(separator) ? `"${cell}"` : cell))
        .join(separator);
    };
    const lines = [
      ...(way.hasTitle
        ? [`sep=${separator}`, "Meter 7, cellar", line("Exported", "", dates.format(0)), ""]
        : []),
      line("Date", "Time", "Zähler"),
      ...table.map(({ timeMs, value }) =>
        line(dates.format(timeMs), clocks.format(timeMs), numbers.format(value) + way.unit),
      ),
      ...(way.hasTotal ? [line("Total", "", "12"), ""] : []),
    ];
    const [encode, encoding] = way.encoder;
    const file = encode(lines.join(way.lineEnd));
    const readings = await preview(file, `${encoding} --zone ${timeZone}`).catch((error: Error) => {
      expect(error.message).toMatch(/; pass --(?:time-format|decimal) /);
      return preview(file, `${encoding} --zone ${timeZone} --time-format ${order} --decimal ${mark}`);
    });
    expect(readings.map(({ time, value }) => [Date.parse(time), value])).toEqual(
      table.map(({ timeMs, value }) => [timeMs, { Zähler: value }]),
    );
  });
  await fc.assert(property, { numRuns: sample(100, 2_000) });
});
