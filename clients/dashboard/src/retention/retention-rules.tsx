/**
 * The table of retention rules, showing how much of its disk budget each rule uses and how far back its
 * history goes. The node's default follows it.
 */
import type { VNode } from "preact";
import { formatBytes, formatNumber, formatSpan } from "../../../../common/format.ts";
import type * as Api from "../../../js/src/wire.ts";
import { type Column, columnsFor, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { describeRetention } from "../retention.tsx";
import { hashOf } from "../route.ts";
import { IMPORT_FILTER } from "./limit-texts.ts";
import { RuleButton } from "./rule-dialog.tsx";

type Rule = Api.RetentionRules["rules"][number];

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
    cell: ({ filter }) => (
      <Name text={filter} {...(filter !== IMPORT_FILTER && { href: hashOf("topics", { search: filter }) })} />
    ),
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
];

interface RetentionRulesProps extends Pick<Api.RetentionRules, "rules" | "defaults"> {
  readonly mayAct: boolean;
  readonly onChanged: () => void;
}

export function RetentionRules({ rules, defaults, mayAct, onChanged }: RetentionRulesProps): VNode {
  const actions: Column<Rule> = {
    name: "Actions",
    cell: ({ filter, topics }) => (
      <div class="line">
        <RuleButton action="Edit" filter={filter} onChanged={onChanged} />
        {(filter !== IMPORT_FILTER || topics === 0) && (
          <RuleButton action="Remove" filter={filter} onChanged={onChanged} />
        )}
      </div>
    ),
  };
  return (
    <section class="card" aria-labelledby="retention-rules">
      <div class="bar">
        <h2 id="retention-rules">Retention rules</h2>
        {mayAct && <RuleButton action="Add" label="Add a rule" onChanged={onChanged} />}
      </div>
      {rules.length > 0 && (
        <Grid
          caption="Retention rules"
          columns={columnsFor(mayAct, [...COLUMNS, actions])}
          rows={rules}
          keyOf={({ filter }) => filter}
          empty=""
        />
      )}
      <p class="default-retention">
        Default: messages are kept {defaults.ageMs !== null && "for "}
        <strong>{describeRetention({ ageMs: defaults.ageMs, last: null })}</strong>, unless a rule or the
        topic's own setting applies.
      </p>
      <p class="hint">
        Topics without a {defaults.automatic ? "rule" : "budget"} share {formatBytes(defaults.bytes)}, and
        lose their oldest messages when that is full. The node's <code>--retention-age</code> and{" "}
        <code>--retention-bytes</code> set these defaults.
      </p>
    </section>
  );
}
