/** Clients and readings for the tests of imports. */
import { onTestFinished } from "vitest";
import { type ImportedReading, Jangada } from "../../../clients/js/src/index.ts";

export const START_MS = Date.UTC(2021, 0, 1);

export function clientOf({ url }: { readonly url: string }, options = {}): Jangada {
  const client = new Jangada(url, options);
  onTestFinished(() => client.close());
  return client;
}

/** Returns one reading for each minute from `from` up to, but not including, `to`. */
export function minutes(from: number, to: number, value: unknown = { kWh: 1 }): ImportedReading[] {
  return Array.from({ length: to - from }, (_, at) => ({ time: START_MS + (from + at) * 60_000, value }));
}
