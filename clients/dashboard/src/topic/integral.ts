/** Formats the integral of a state over time, such as the energy that a plug has used. */
import type { Point } from "./lines.ts";

const WATTS: ReadonlyMap<string, number> = new Map([
  ["W", 1],
  ["kW", 1_000],
]);

const format = (value: number): string => value.toLocaleString("en-US", { maximumSignificantDigits: 4 });

/** Returns the sum of the points' integrals, in watt-hours if `unit` is one of power. */
export function integralOf(points: readonly Point[], unit: string): string {
  const hours = points.reduce((total, { integral = 0 }) => total + integral, 0);
  const watts = WATTS.get(unit);
  // Many devices, such as Tasmota's, report their power in a field whose name has no unit.
  if (watts === undefined)
    return unit === "" ? `${format(hours)} Wh if in watts` : `${format(hours)} ${unit}·h`;
  const wattHours = watts * hours;
  return Math.abs(wattHours) < 1_000 ? `${format(wattHours)} Wh` : `${format(wattHours / 1_000)} kWh`;
}
