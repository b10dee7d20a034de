/** Fills in the placeholders of limits.md: `{name}` is a key in a table of limits, and `{path NAME}` is a constant in a source file. */

import { formatExactBytes } from "../../common/units.ts";
import { MQTT_ERRORS, TRANSPORT_ERRORS } from "../../src/base/connection-errors.ts";
import { REQUEST_ERRORS } from "../../src/base/errors.ts";
import { authenticationLimits, memoryBounds, limits as nodeLimits } from "../../src/base/limits/limits.ts";
import { readText } from "../tidy/source.ts";

const TABLES: Record<string, unknown> = {
  ...memoryBounds(Number.POSITIVE_INFINITY),
  ...nodeLimits,
  ...authenticationLimits,
};
const CODES = { ...REQUEST_ERRORS, ...MQTT_ERRORS, ...TRANSPORT_ERRORS };
const TIMES = Object.entries({
  day: 86_400_000,
  hour: 3_600_000,
  minute: 60_000,
  second: 1_000,
  millisecond: 1,
});
const FACTORS: Record<string, number> = { KIB: 1024, MIB: 1024 ** 2 };

function constantOf(path: string, name: string): number {
  const product = new RegExp(`\\b${name}(?: =|:) (.+?) ?[;,}]`).exec(readText(`src/${path}`))?.[1];
  return String(product)
    .split(" * ")
    .reduce((all, it) => all * (FACTORS[it] ?? Number(it.replaceAll("_", ""))), 1);
}

/** Formats the value of a placeholder in the unit that its name implies. */
function filled(_all: string, path: string | undefined, name: string): string {
  const value = path ? constantOf(path, name) : Number(TABLES[name]);
  if (!(value > 0)) throw new Error(`limits.md names ${name}, which is no number`);
  if (/Ms|_MS/.test(name)) {
    const [unit, ms] = TIMES.find(([, ms]) => value % ms === 0)!;
    return `${value / ms} ${unit}${value === ms ? "" : "s"}`;
  }
  if (!/bytes|Kib/i.test(name)) return value.toLocaleString("en");
  const bytes = name.includes("Kib") ? 1024 * value : value;
  return bytes % 1024 === 0
    ? formatExactBytes(bytes).replace(/\d+/, "$& ")
    : `${bytes.toLocaleString("en")} bytes`;
}

export const limits = (): string =>
  readText("test/reference/limits.md")
    .trim()
    .replace(/\{(?:([\w./-]+)\s+)?(\w+)\}/g, filled)
    .replaceAll("\n  ", " ")
    .replace(/`(\w+)`/g, (text, name) => (name in CODES ? `[${text}](errors.md#${name})` : text));
