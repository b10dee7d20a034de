/** The table of all deny rules, with the form that adds one. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ConfirmButton } from "../confirm-button.tsx";
import { FormButton } from "../dialog.tsx";
import type { Values } from "../form.tsx";
import { usePolled } from "../use-polled.ts";
import { access, type DenyRule } from "./api.ts";
import { isFound, PagedGrid, useChanges, WHOLE_LIST_MS } from "./parts.tsx";
import { keyOfRule, RULE_COLUMNS, RuleFields, ruleIn, Warnings } from "./rule-parts.tsx";

/** Shows the deny rules whose user, group or filter contains `search`. */
export function DenyRules({ search }: { readonly search: string }): VNode {
  const [warnings, setWarnings] = useState<readonly string[]>([]);
  const { result, failure, refresh } = usePolled(access.denyRules, WHOLE_LIST_MS);
  const { act, notify } = useChanges(refresh);
  const add = async (value: Values): Promise<void> => {
    const { to, permissions, filter } = ruleIn(value);
    setWarnings((await access.deny(to, permissions, filter)).warnings ?? []);
    await notify(`denied ${value("rights")} on ${filter} to ${to}`);
  };
  const remove = (rule: DenyRule): VNode => {
    const words = `the deny rule for ${rule.to} on ${rule.filter} (${rule.right})`;
    return (
      <ConfirmButton
        label="Remove"
        question={`Remove ${words}?`}
        onConfirm={() =>
          act(() => access.removeDenyRule(rule).then(() => setWarnings([])), `removed ${words}`)
        }
      />
    );
  };
  return (
    <>
      <h3>Exceptions</h3>
      <div class="row tools">
        <p class="hint">A deny rule overrides every grant, but does not apply to administrators.</p>
        <FormButton label="New deny rule" action="Deny" onSubmit={add}>
          <RuleFields />
        </FormButton>
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      <Warnings warnings={warnings} />
      <PagedGrid
        key={search}
        caption="Deny rules"
        columns={[...RULE_COLUMNS, { name: "Actions", cell: remove }]}
        rows={result?.deny.filter(({ to, filter }) => isFound(search, to, filter))}
        keyOf={keyOfRule}
        empty="No deny rule was found."
      />
    </>
  );
}
