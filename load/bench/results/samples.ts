/** Reads and writes the samples from which the results page is drawn. */
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Line } from "../costs/table.ts";
import type { Row } from "../report.ts";

/** The directory of the samples and charts. It is under docs/, so that saving results does not count as a change to the measured code. */
export const RESULTS_DIRECTORY = "docs/results";
export const SAMPLES_FILE = `${RESULTS_DIRECTORY}/samples.json`;
export const COSTS_FILE = `${RESULTS_DIRECTORY}/costs.json`;
const SIGNIFICANT_DIGITS = 4;

/** The conditions under which a workload was measured. */
export interface Conditions {
  readonly commit: string;
  readonly machine: string;
  readonly rounds: number;
  readonly seconds: number;
  readonly storeMib: number;
}

export interface Measurement extends Conditions {
  readonly date: string;
  readonly rows: readonly Row[];
}

/** The measurements by the name of their workload. */
export type Measurements = Readonly<Record<string, Measurement>>;

export function readMeasurements(root: string): Measurements {
  const file = join(root, SAMPLES_FILE);
  return existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : {};
}

function rounded(_key: string, value: unknown): unknown {
  if (typeof value !== "number" || Number.isInteger(value)) return value;
  return Number.isFinite(value) ? Number(value.toPrecision(SIGNIFICANT_DIGITS)) : undefined;
}

function save(root: string, name: string, text: string): void {
  const file = join(root, name);
  mkdirSync(join(root, RESULTS_DIRECTORY), { recursive: true });
  writeFileSync(`${file}.new`, text);
  renameSync(`${file}.new`, file);
}

/** Replaces one workload's measurement. Each workload has one line, so a diff shows which ones changed. */
export function saveMeasurement(root: string, name: string, measurement: Measurement): void {
  const lines = Object.entries({ ...readMeasurements(root), [name]: measurement }).map(
    ([key, value]) => `${JSON.stringify(key)}:${JSON.stringify(value, rounded)}`,
  );
  save(root, SAMPLES_FILE, `{\n${lines.join(",\n")}\n}\n`);
}

/** A run of the benchmark `costs`. It has a file of its own, because its rows have no rounds. */
export interface Costs extends Pick<Measurement, "commit" | "machine" | "date"> {
  readonly seed: number;
  readonly versions: readonly string[];
  readonly lines: readonly Line[];
}

export function readCosts(root: string): Costs | undefined {
  const file = join(root, COSTS_FILE);
  return existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : undefined;
}

/** Saves each row on a line of its own. */
export function saveCosts(root: string, costs: Costs): void {
  save(root, COSTS_FILE, `${JSON.stringify(costs, rounded).replaceAll(/(?<=[[,])\{"name"/g, "\n$&")}\n`);
}

/** Returns whether a measurement was made under these conditions, and every server in it ran without an error. */
export function isCurrent(measurement: Measurement, conditions: Conditions): boolean {
  const keys = Object.keys(conditions) as (keyof Conditions)[];
  return (
    keys.every((key) => measurement[key] === conditions[key]) &&
    measurement.rows.every(({ failure }) => failure === undefined)
  );
}
