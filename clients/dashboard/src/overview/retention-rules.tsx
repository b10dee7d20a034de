/**
 * The table of retention rules, showing how much of its disk budget each rule uses and how far back its
 * history goes.
 */
import type { VNode } from "preact";
import { formatBytes, formatNumber, formatSpan } from "../../../../common/format.js";
import { type Column, columnsFor, Grid } from "../grid.js";
import { Name } from "../name.js";
import { Prose } from "../prose.js";
import { describeRetention } from "../retention.js";
import { hashOf } from "../route.js";
import { RuleButton } from "./rule-dialog.js";
import type { Report } from "./use-report.js";

type Rule = NonNullable<Report["retention"]>[number];

const TONES: Readonly<Record<string, string>> = { ok: "alive", filling: "warning" };

function Use({ filter, usedBytes, bytes }: Rule): VNode {
  if (bytes === null) return <>{formatBytes(usedBytes)}</>;
  return (
    <div class="line">
      {formatBytes(usedBytes)} of {formatBytes(bytes)}
      <progress aria-label={`Budget of ${filter}`} max={bytes} value={usedBytes} />
    </div>
  );
}

function reachOf({ reachMs, budgetReachMs, state }: Rule): string {
  if (reachMs === null) return "-";
  const end = state === "filling" && budgetReachMs !== null ? `, full at ${formatSpan(budgetReachMs)}` : "";
  return formatSpan(reachMs) + end;
}

const COLUMNS: readonly Column<Rule>[] = [
  {
    name: "Filter",
    cell: ({ filter }) => <Name text={filter} href={hashOf("topics", { search: filter })} />,
  },
  {
    name: "State",
    cell: ({ state }) => <span class={TONES[state] ?? "failure"}>{state.replace("_", " ")}</span>,
  },
  { name: "Retention", cell: describeRetention },
  { name: "Use", cell: (rule) => <Use {...rule} /> },
  { name: "History", cell: reachOf },
  { name: "When full", cell: ({ bytes, whenFull }) => (bytes === null ? null : whenFull) },
  { name: "Topics", isNumber: true, cell: ({ topics }) => formatNumber(topics) },
  { name: "Messages", isNumber: true, cell: ({ messages }) => formatNumber(messages) },
  {
    name: "Actions",
    cell: ({ filter }) => (
      <div class="line">
        <RuleButton label="Edit" filter={filter} />
        <RuleButton label="Remove" filter={filter} />
      </div>
    ),
  },
];

export function RetentionRules({
  rules,
  mayAct,
}: {
  readonly rules: readonly Rule[];
  readonly mayAct: boolean;
}): VNode {
  return (
    <section class="card" aria-labelledby="retention-rules">
      <div class="bar">
        <h2 id="retention-rules">Retention rules</h2>
        {mayAct && <RuleButton label="Add a rule" />}
      </div>
      {rules.length > 0 ? (
        <Grid
          caption="Retention rules"
          columns={columnsFor(mayAct, COLUMNS)}
          rows={rules}
          keyOf={({ filter }) => filter}
          empty=""
        />
      ) : (
        <p class="hint">
          No rule to show. This one keeps a month of readings:{" "}
          <code>
            <Prose text="jangada retention set 'sensors/#' --age 30d" />
          </code>
        </p>
      )}
    </section>
  );
}
