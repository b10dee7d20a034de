/** The table columns and form fields that grants and deny rules share. */
import type { VNode } from "preact";
import { Field, type Values } from "../form.tsx";
import type { Column } from "../grid.tsx";
import { Name } from "../name.tsx";
import { Prose } from "../prose.tsx";
import { inPageWords } from "../wording.ts";
import type { DenyRule, Grant } from "./api.ts";
import { PagedGrid } from "./parts.tsx";

type Rule = Grant | DenyRule;

export const RULE_COLUMNS: readonly Column<Rule>[] = [
  { name: "To", cell: ({ to }) => <Name text={to} /> },
  { name: "Permission", cell: ({ right }) => right },
  { name: "Filter", cell: ({ filter }) => <Name text={filter} /> },
];

export const keyOfRule = (rule: Rule): string => JSON.stringify(rule);

/** A read-only table of grants or deny rules. It is left out if there are none. */
export function RuleTable({
  caption,
  rules,
}: {
  readonly caption: string;
  readonly rules: readonly Rule[];
}): VNode | null {
  if (rules.length === 0) return null;
  return <PagedGrid caption={caption} columns={RULE_COLUMNS} rows={rules} keyOf={keyOfRule} empty="" />;
}

export function RuleFields(): VNode {
  return (
    <>
      <Field
        label="User or group"
        name="to"
        required
        hint="@users are authenticated, @anonymous are not, @everyone is both."
      />
      <label>
        Permission
        <select name="rights">
          <option>read</option>
          <option>write</option>
          <option>read and write</option>
          <option value="publisher">publisher (see who published)</option>
        </select>
      </label>
      <Field
        label="Topic or filter"
        name="filter"
        required
        hint="As in devices/%u/#: %u is the user, %c the client id."
      />
    </>
  );
}

/** Reads the values of `RuleFields` from a submitted form. */
export function ruleIn(value: Values): { to: string; permissions: readonly string[]; filter: string } {
  return {
    to: value("to").trim(),
    permissions: value("rights").split(" and "),
    filter: value("filter").trim(),
  };
}

export function Warnings({ warnings }: { readonly warnings: readonly string[] }): VNode {
  return (
    <>
      {warnings.map((warning) => (
        <p key={warning} class="warning" role="alert">
          <Prose text={inPageWords(warning)} />
        </p>
      ))}
    </>
  );
}
