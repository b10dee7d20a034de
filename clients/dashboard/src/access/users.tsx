/** The table of users, which is loaded from the node one page at a time. */
import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";
import { jangada } from "../api.ts";
import { ConfirmButton } from "../confirm-button.tsx";
import { CopyDialog, FormButton } from "../dialog.tsx";
import { Field, type Values } from "../form.tsx";
import { type Column, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { usePolled } from "../use-polled.ts";
import { AddDevice } from "./add-device.tsx";
import { access, type ChangedUser, type User } from "./api.ts";
import { UserGrantsButton } from "./grants.tsx";
import { groupsIn } from "./input.ts";
import { unlessLockedOut } from "./lockout.ts";
import { type Changes, Pager, Search, useChanges } from "./parts.tsx";
import { OtherPassword, OwnPassword, otherPassword, ownPassword } from "./passwords.tsx";
import { Warnings } from "./rule-parts.tsx";

const GROUPS_HINT = "With commas between them. @admins may do everything.";

interface UserChanges extends Changes {
  readonly onPassword: (user: ChangedUser) => void;
  readonly onWarnings: (warnings: readonly string[]) => void;
}

export function Users({ me }: { readonly me: string | null }): VNode {
  // `afters` is the stack of pagination cursors: the last user name on each previous page.
  const [{ prefix, afters }, setPlace] = useState({ prefix: "", afters: [] as readonly string[] });
  const [changed, onPassword] = useState<ChangedUser | null>(null);
  const [warnings, onWarnings] = useState<readonly string[]>([]);
  const after = afters.at(-1) ?? "";
  const load = useCallback(() => access.users(prefix, after), [prefix, after]);
  const { result, failure, refresh } = usePolled(load, 5_000);
  const changes = { ...useChanges(refresh), onPassword, onWarnings };
  const next = result?.next ?? null;
  const turn = (page: number): void => {
    if (page < afters.length) setPlace({ prefix, afters: afters.slice(0, page) });
    else if (next !== null && next !== after) setPlace({ prefix, afters: [...afters, next] });
  };
  const columns: readonly Column<User>[] = [
    {
      name: "User",
      cell: ({ name }) => (
        <div class="line">
          <Name text={name} />
          {name === me && <small> (you)</small>}
        </div>
      ),
    },
    { name: "Groups", cell: ({ groups }) => <Name text={groups.join(", ") || "-"} /> },
    {
      name: "Credentials",
      cell: ({ blocked, hasPassword }) =>
        blocked ? <span class="failure">blocked</span> : hasPassword ? "password" : "token",
    },
    { name: "Actions", cell: (user) => <Actions user={user} isMe={user.name === me} {...changes} /> },
  ];
  return (
    <>
      <div class="row tools">
        <Search label="Begins with" onSearch={(text) => setPlace({ prefix: text, afters: [] })} />
        <NewUsers {...changes} />
        <AddDevice isOpenNode={false} onAdded={refresh} />
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      <Warnings warnings={warnings} />
      <Grid
        caption="Users by name"
        columns={columns}
        rows={result?.users}
        keyOf={({ name }) => name}
        empty="No user was found."
      />
      <Pager page={afters.length} hasNext={next !== null} onTurn={turn} />
      {changed?.password !== undefined && (
        <CopyDialog
          title={`New password of ${changed.name}`}
          hint="It is shown only now: the nodes keep a hash of it."
          text={changed.password}
          onClose={() => onPassword(null)}
        />
      )}
    </>
  );
}

function NewUsers({ notify, onPassword, onWarnings }: UserChanges): VNode {
  const add = async (value: Values): Promise<void> => {
    const name = value("name").trim();
    const added = await access.addUser(name, { groups: groupsIn(value("groups")), ...otherPassword(value) });
    onPassword(added);
    onWarnings(added.warnings ?? []);
    await notify(`added ${name}`);
  };
  const block = async (value: Values): Promise<void> => {
    const name = value("name").trim();
    await unlessLockedOut(value, name, (force) => access.changeUser(name, { blocked: true }, force));
    await notify(`blocked ${name}`);
  };
  return (
    <>
      <FormButton label="New user" action="Add" onSubmit={add}>
        <Field label="Name" name="name" required />
        <Field label="Groups" name="groups" hint={GROUPS_HINT} />
        <OtherPassword />
      </FormButton>
      <FormButton label="Block a name" action="Block" onSubmit={block}>
        <Field label="Name" name="name" required hint="For a user of tokens, who need not be in the list." />
      </FormButton>
    </>
  );
}

function Actions({
  user,
  isMe,
  act,
  notify,
  onPassword,
  onWarnings,
}: UserChanges & { readonly user: User; readonly isMe: boolean }): VNode {
  const { name, groups, blocked } = user;
  // The questions of the buttons contain this warning, so confirming one forces the change.
  const warning = isMe ? " This is your own user: you will be locked out." : "";
  const setGroups = async (value: Values): Promise<void> => {
    const change = { groups: groupsIn(value("groups")) };
    await unlessLockedOut(value, change, (force) => access.changeUser(name, change, force));
    await notify(`changed the groups of ${name}`);
  };
  const setPassword = async (value: Values): Promise<void> => {
    const own = isMe ? { password: ownPassword(value) } : undefined;
    const change = own ?? otherPassword(value) ?? { generatePassword: true };
    const changed = await access.changeUser(name, {
      ...change,
      ...(value("leaked") !== "" && { leaked: true }),
    });
    if (own !== undefined) await jangada.logIn(name, own.password);
    onPassword(changed);
    onWarnings(changed.warnings ?? []);
    await notify(`changed the password of ${name}`);
  };
  const toggle = (): Promise<void> =>
    act(
      () => access.changeUser(name, { blocked: !blocked }, isMe),
      `${blocked ? "unblocked" : "blocked"} ${name}`,
    );
  return (
    <div class="line">
      <UserGrantsButton user={user} />
      <FormButton label="Groups" title={`Groups of ${name}`} action="Save" onSubmit={setGroups}>
        <Field
          label="Groups"
          name="groups"
          defaultValue={groups.join(", ")}
          hint={isMe ? `${GROUPS_HINT} Without it you lose this page.` : GROUPS_HINT}
        />
      </FormButton>
      <FormButton label="Password" title={`Password of ${name}`} action="Change" onSubmit={setPassword}>
        <p class="hint">Connections with the old password end.</p>
        {isMe ? <OwnPassword /> : <OtherPassword />}
        {user.hasPassword && (
          <label class="check">
            <input type="checkbox" name="leaked" />
            The old password has leaked: cancel the user's delayed messages and schedules
            {groups.includes("@admins") && ", and pause all webhooks and bridges"}
          </label>
        )}
      </FormButton>
      {blocked ? (
        <button type="button" aria-label={`Unblock ${name}`} onClick={toggle}>
          Unblock
        </button>
      ) : (
        <ConfirmButton
          label="Block"
          question={`Block ${name}? All connections of this user end.${warning}`}
          onConfirm={toggle}
        />
      )}
      <ConfirmButton
        label="Remove"
        question={`Remove ${name}, with grants, limits and sessions? Any deny rules for this name stay, and apply to a new user of that name.${warning}`}
        removing={{ user: name }}
        onConfirm={() => act(() => access.removeUser(name, isMe).then(onWarnings), `removed ${name}`)}
      />
    </div>
  );
}
