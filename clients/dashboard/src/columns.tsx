/** Table columns shared by the Cluster tab's rankings and the full client and topic lists. */
import type { VNode } from "preact";
import { formatBytes, formatNumber, formatSpan } from "../../../common/format.ts";
import type { Lagging, Rates } from "./api.ts";
import type { Column } from "./grid.tsx";
import { Name } from "./name.tsx";
import { hashOf } from "./route.ts";

/** Formats a rate, with decimals only if it is below 10. */
export const formatRate = (rate: number): string => formatNumber(rate < 10 ? rate : Math.round(rate));

export function rateColumn<Rate extends keyof Rates>(
  name: string,
  sort: Rate,
): Column<{ readonly rates: Pick<Rates, Rate> }> {
  const show = sort.startsWith("bytes") ? (bytes: number) => formatBytes(Math.ceil(bytes)) : formatRate;
  return { name, sort, isNumber: true, cell: ({ rates }) => show(rates[sort]) };
}

export const USER: Column<{ readonly user: string }> = {
  name: "User",
  cell: ({ user }) => <Name text={user || "-"} />,
};

export const TOPIC: Column<{ readonly name: string }> = {
  name: "Topic",
  sort: "name",
  cell: ({ name }) => <Name text={name} href={hashOf("topics", { topic: name })} />,
};

export const LAG: Column<Lagging> = {
  name: "Lag",
  sort: "lag",
  isNumber: true,
  cell: (row) => <Lag {...row} />,
};

function Lag({ lag, lagExact = true, lagTrend }: Lagging): VNode {
  const trend = lag === 0 ? 0 : (lagTrend ?? 0);
  const rate = formatRate(Math.abs(trend));
  const words = `${trend > 0 ? "grows" : "shrinks"} by ${rate} a second`;
  return (
    <>
      {lagExact ? "" : "~"}
      {formatNumber(lag)}{" "}
      {rate !== "0" && (
        <small class={trend > 0 ? "warning" : "alive"} role="img" aria-label={words} title={words}>
          {trend > 0 ? "↗" : "↘"} {rate}/s
        </small>
      )}
    </>
  );
}

/**
 * Formats the time elapsed since `atMs`. Clamps it at zero, because the browser's clock may be behind the
 * node's.
 */
export function ageOf(atMs: number): string {
  const ms = Math.max(0, Date.now() - atMs);
  return ms < 60_000 ? `${Math.floor(ms / 1_000)} s` : formatSpan(ms);
}
