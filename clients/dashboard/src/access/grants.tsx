/** The table of all grants, and the dialog that lists the grants that apply to one user. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ConfirmButton } from "../confirm-button.js";
import { Dialog, FormButton } from "../dialog.js";
import { Field, type Values } from "../form.js";
import type { Column } from "../grid.js";
import { Name } from "../name.js";
import { Prose } from "../prose.js";
import { usePolled } from "../use-polled.js";
import { access, type Grant, type User } from "./api.js";
import { isFound, PagedGrid, Search, useChanges, WHOLE_LIST_MS } from "./parts.js";

export const GRANT_COLUMNS: readonly Column<Grant>[] = [
  { name: "To", cell: ({ to }) => <Name text={to} /> },
  { name: "Permission", cell: ({ right }) => right },
  { name: "Filter", cell: ({ filter }) => <Name text={filter} /> },
];

export const keyOfGrant = (grant: Grant): string => JSON.stringify(grant);

export function Grants(): VNode {
  const [search, setSearch] = useState("");
  const [warnings, setWarnings] = useState<readonly string[]>([]);
  const { result, failure, refresh } = usePolled(access.grants, WHOLE_LIST_MS);
  const { act, notify } = useChanges(refresh);
  const add = async (value: Values): Promise<void> => {
    const to = value("to").trim();
    const filter = value("filter").trim();
    const granted = await access.grant(to, value("rights").split(" and "), filter);
    setWarnings(granted.warnings ?? []);
    const action = value("rights") === "publisher" ? "see the publishers of" : value("rights");
    await notify(`${to} may ${action} ${filter}`);
  };
  const revoke = (grant: Grant): VNode => {
    const words = `${grant.right} on ${grant.filter} from ${grant.to}`;
    return (
      <ConfirmButton
        label="Revoke"
        question={`Revoke ${words}?`}
        onConfirm={() => act(() => access.revoke(grant).then(() => setWarnings([])), `revoked ${words}`)}
      />
    );
  };
  return (
    <>
      <div class="row tools">
        <Search label="Find a user, group or filter" onSearch={setSearch} />
        <FormButton label="New grant" action="Grant" onSubmit={add}>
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
        </FormButton>
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      {warnings.map((warning) => (
        <p key={warning} class="warning" role="alert">
          <Prose text={warning} />
        </p>
      ))}
      <PagedGrid
        key={search}
        caption="Grants"
        columns={[...GRANT_COLUMNS, { name: "Actions", cell: revoke }]}
        rows={result?.grants.filter(({ to, filter }) => isFound(search, to, filter)) ?? []}
        keyOf={keyOfGrant}
        empty={result === null ? "…" : "No grant was found. Without one, only @admins may read and write."}
      />
    </>
  );
}

/** A button that shows the grants of a user and of the user's groups. */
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
  const subjects = new Set([name, ...groups, "@users", "@everyone"]);
  return (
    <>
      {blocked && <p class="failure">No permission applies while the user is blocked.</p>}
      {hasPassword && subjects.has("@admins") && <p>An administrator may do everything.</p>}
      {!hasPassword && <p class="hint">A token may bring further groups, but never @admins.</p>}
      <PagedGrid
        caption="Grants"
        columns={GRANT_COLUMNS}
        rows={result?.grants.filter(({ to }) => subjects.has(to)) ?? []}
        keyOf={keyOfGrant}
        empty={failure ?? (result === null ? "…" : "There is none.")}
      />
    </>
  );
}
