/** Judges a run. Its histories must be linearizable and show enough activity, and the checker must detect stale reads inserted into them. */
import { groupBy } from "../../lib/support.ts";
import { formatNumber, type Table } from "../../lib/table.ts";
import type { Campaign, Report } from "../harness/campaign.ts";
import { type History, HTTP_WRITES, MQTT_WRITES, type Operation, withStaleRead } from "./history.ts";
import type { Check } from "./porcupine.ts";

export async function judge(
  histories: readonly History[],
  { report, log }: Campaign,
  { check, random, readsStale }: { check: Check; random: () => number; readsStale: boolean },
): Promise<void> {
  const counts = { linearizable: 0, planted: 0, found: 0, local: 0, stale: 0 };
  const decide: Check = async (name, operations) => {
    const checked = await check(name, operations);
    if (checked.verdict === "Unknown")
      report("stuck", `the check of ${checked.file} timed out: raise --check-seconds`);
    return checked;
  };
  for (const [at, { operations }] of histories.entries()) {
    const promised = operations.filter(({ kind }) => kind !== "local read");
    const { file, verdict } = await decide(`history-${at}`, promised);
    if (verdict === "Illegal") report("wrong_answer", `a history is not linearizable: see ${file}.html`);
    if (verdict !== "Ok") continue;
    counts.linearizable += 1;
    if (promised.length < operations.length) {
      counts.local += 1;
      if ((await decide(`local-${at}`, operations)).verdict === "Illegal") counts.stale += 1;
    }
    const planted = withStaleRead(promised, random);
    if (planted === null) continue;
    counts.planted += 1;
    if ((await decide(`planted-${at}`, planted)).verdict === "Illegal") counts.found += 1;
  }
  log(`linearizable: ${counts.linearizable} of ${histories.length} histories`);
  log(`planted stale reads: ${counts.found} of ${counts.planted} found`);
  if (counts.found < Math.max(1, counts.planted)) report("missing", "a planted stale read was not found");
  if (!readsStale) return;
  log(
    `with the local reads of a cut-off member: ${counts.stale} of ${counts.local} histories are not linearizable`,
  );
  if (counts.stale === 0) report("missing", "no stale read of a cut-off member was found");
}

/** Checks that versions are unique, and that each node both accepted and refused each kind of write. An idle run would prove nothing. */
export function checkWrites(operations: readonly Operation[], report: Report): void {
  for (const [version, copies] of groupBy(
    operations.flatMap(({ versions = [] }) => versions),
    String,
  ))
    if (version !== "" && copies.length > 1)
      report("doubled", `${copies.length} writes got the version ${version}`);
  for (const [node, own] of groupBy(operations, ({ node }) => node)) {
    for (const kind of [...HTTP_WRITES, ...MQTT_WRITES]) {
      for (const outcome of ["ok", "conflict"])
        if (!own.some((one) => one.kind === kind && one.outcome === outcome))
          report("stuck", `no ${kind} at node ${node} had the outcome "${outcome}"`);
    }
  }
}

export function tableOf(operations: readonly Operation[]): Table {
  const outcomes = ["ok", "conflict", "unknown"];
  const rows = Array.from(
    groupBy(operations, ({ kind }) => kind),
    ([kind, own]) => [
      kind,
      ...outcomes.map((outcome) => formatNumber(own.filter((one) => one.outcome === outcome).length)),
    ],
  );
  const notes = ["A write with an unknown outcome may take effect at any later time, or never."];
  return {
    title: `${formatNumber(operations.length)} operations`,
    columns: ["kind", ...outcomes],
    rows: rows.sort(),
    notes,
  };
}
