/**
 * The Access tab. Administrators manage all access rules here, and other users see their own permissions. On
 * a node without users, the tab offers to add the first one.
 */
import type { Identity } from "@jangada/client";
import { Fragment, type VNode } from "preact";
import { jangada } from "../api.ts";
import { Field, Form, type Values } from "../form.tsx";
import { Prose } from "../prose.tsx";
import { ACCESS_PARTS, type AccessPart, hashOf } from "../route.ts";
import { access } from "./api.ts";
import { Grants } from "./grants.tsx";
import { Issuers } from "./issuers.tsx";
import { UserLimits } from "./limits.tsx";
import { Tags } from "./parts.tsx";
import { OwnPassword, ownPassword } from "./passwords.tsx";
import { Revocations } from "./revocations.tsx";
import { Users } from "./users.tsx";
import { Why } from "./why.tsx";

const PARTS: Readonly<
  Record<AccessPart, { title: string; Part: (props: { readonly me: string | null }) => VNode }>
> = {
  users: { title: "Users", Part: Users },
  grants: { title: "Grants", Part: Grants },
  limits: { title: "Limits", Part: UserLimits },
  issuers: { title: "Issuers", Part: Issuers },
  revocations: { title: "Revocations", Part: Revocations },
  why: { title: "Why", Part: Why },
};

export function Access({
  identity,
  part,
}: {
  readonly identity: Identity;
  readonly part: AccessPart;
}): VNode {
  if (identity.open) return <FirstUser />;
  if (!identity.admin) return <OwnPermissions identity={identity} />;
  const { Part } = PARTS[part];
  return (
    <section class="access" aria-labelledby="access">
      <h2 id="access">Access</h2>
      <nav class="tabs" aria-label="Access">
        {ACCESS_PARTS.map((name) => (
          <a
            key={name}
            href={hashOf("access", { part: name })}
            aria-current={name === part ? "page" : undefined}
          >
            {PARTS[name].title}
          </a>
        ))}
      </nav>
      <Part me={identity.user} />
    </section>
  );
}

function FirstUser(): VNode {
  const add = async (value: Values): Promise<void> => {
    const name = value("name").trim();
    const password = ownPassword(value);
    await access.addUser(name, { password, groups: ["@admins"] });
    await jangada.logIn(name, password);
  };
  return (
    <section class="login" aria-labelledby="access">
      <h2 id="access">This node is open</h2>
      <p class="hint">
        There are no users: every client that reaches it may read, write and manage everything.
      </p>
      <p class="hint">
        Add an administrator for yourself. This <strong>closes the cluster for good</strong>. Clients without
        credentials are disconnected.
      </p>
      <Form action="Add the administrator" onSubmit={add}>
        <Field label="Name" name="name" autocomplete="username" required />
        <OwnPassword />
      </Form>
    </section>
  );
}

const DENIED = [
  ["read", "Denied: read"],
  ["write", "Denied: write"],
  ["publisher", "Denied: publishers"],
] as const;

function OwnPermissions({ identity }: { readonly identity: Identity }): VNode {
  const { user, groups, read, write, publisher, denied } = identity;
  return (
    <section aria-labelledby="access">
      <h2 id="access">Your access</h2>
      <p class="hint">
        An administrator can grant more.{denied !== undefined && " No grant overrides a deny rule."}
      </p>
      <dl class="rights">
        <dt>User</dt>
        <dd>
          <Prose text={user ?? "not logged in"} />
        </dd>
        <dt>Groups</dt>
        <dd>
          <Tags names={groups} none="none" />
        </dd>
        <dt>Read</dt>
        <dd>
          <Tags names={read} none="nothing" />
        </dd>
        <dt>Write</dt>
        <dd>
          <Tags names={write} none="nothing" />
        </dd>
        {publisher !== undefined && (
          <>
            <dt>See publishers</dt>
            <dd>
              <Tags names={publisher} none="nothing" />
            </dd>
          </>
        )}
        {DENIED.map(([permission, title]) => {
          const filters = denied?.[permission] ?? [];
          return (
            filters.length > 0 && (
              <Fragment key={permission}>
                <dt>{title}</dt>
                <dd>
                  <Tags names={filters} none="nothing" />
                </dd>
              </Fragment>
            )
          );
        })}
      </dl>
    </section>
  );
}
