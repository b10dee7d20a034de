/** The tables of all grants and deny rules, and the dialog that lists those that apply to one user. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ConfirmButton } from "../confirm-button.tsx";
import { Dialog, FormButton } from "../dialog.tsx";
import type { Values } from "../form.tsx";
import { usePolled } from "../use-polled.ts";
import { access, type Grant, type User } from "./api.ts";
import { DenyRules } from "./deny-rules.tsx";
import { isFound, PagedGrid, Search, useChanges, WHOLE_LIST_MS } from "./parts.tsx";
import { keyOfRule, RULE_COLUMNS, RuleFields, RuleTable, ruleIn, Warnings } from "./rule-parts.tsx";

export function Grants(): VNode {
  const [search, setSearch] = useState("");
  const [warnings, setWarnings] = useState<readonly string[]>([]);
  const { result, failure, refresh } = usePolled(access.grants, WHOLE_LIST_MS);
  const { act, notify } = useChanges(refresh);
  const add = async (value: Values): Promise<void> => {
    const { to, permissions, filter } = ruleIn(value);
    const granted = await access.grant(to, permissions, filter);
    setWarnings(granted.warnings ?? []);
    await notify(`granted ${value("rights")} on ${filter} to ${to}`);
  };
  const revoke = (grant: Grant): VNode => {
    const words = `${grant.right} on ${grant.filter} from ${grant.to}`;
    return (
      <ConfirmButton
        label="Revoke"
        question={`Revoke ${words}?`}
        onConfirm={() => act(() => access.revoke(grant).finally(() => setWarnings([])), `revoked ${words}`)}
      />
    );
  };
  return (
    <>
      <div class="row tools">
        <Search label="Find a user, group or filter" onSearch={setSearch} />
        <FormButton label="New grant" action="Grant" onSubmit={add}>
          <RuleFields />
        </FormButton>
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      <Warnings warnings={warnings} />
      <PagedGrid
        key={search}
        caption="Grants"
        columns={[...RULE_COLUMNS, { name: "Actions", cell: revoke }]}
        rows={result?.grants.filter(({ to, filter }) => isFound(search, to, filter))}
        keyOf={keyOfRule}
        empty="No grant was found. Without one, only @admins may read and write."
      />
      <DenyRules search={search} />
    </>
  );
}

/** A button that shows the grants and deny rules of a user and of the user's groups. */
export function UserGrantsButton({ user }: { readonly user: User }): VNode {
  const [isOpen, setIsOpen] = useState(false);
  const title = `Grants of ${user.name}`;
  return (
    <>
      <button type="button" aria-label={title} onClick={() => setIsOpen(true)}>
        Grants
      </button>
      {isOpen && (
        <Dialog title={title} onClose={() => setIsOpen(false)}>
          {(close) => (
            <>
              <GrantsOf {...user} />
              <button type="button" onClick={close}>
                Done
              </button>
            </>
          )}
        </Dialog>
      )}
    </>
  );
}

function GrantsOf({ name, groups, blocked, hasPassword }: User): VNode {
  const { result, failure } = usePolled(access.grants, WHOLE_LIST_MS);
  const denyRules = usePolled(access.denyRules, WHOLE_LIST_MS);
  const subjects = new Set([name, ...groups, "@users", "@everyone"]);
  return (
    <>
      {blocked && <p class="failure">No permission applies while the user is blocked.</p>}
      {hasPassword && subjects.has("@admins") && <p>An administrator may do everything.</p>}
      {!hasPassword && <p class="hint">A token may bring further groups, but never @admins.</p>}
      <PagedGrid
        caption="Grants"
        columns={RULE_COLUMNS}
        rows={result?.grants.filter(({ to }) => subjects.has(to))}
        keyOf={keyOfRule}
        empty="There is none."
      />
      {(failure ?? denyRules.failure) !== null && <p class="failure">{failure ?? denyRules.failure}</p>}
      <RuleTable
        caption="Deny rules"
        rules={denyRules.result?.deny.filter(({ to }) => subjects.has(to)) ?? []}
      />
    </>
  );
}
