/** The table and form for managing the JWT issuers whose tokens the cluster accepts. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ConfirmButton } from "../confirm-button.tsx";
import { FormButton } from "../dialog.tsx";
import { Field, type Values } from "../form.tsx";
import { type Column, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { Prose } from "../prose.tsx";
import { usePolled } from "../use-polled.ts";
import { access, type Issuer } from "./api.ts";
import { keysIn, wordsIn } from "./input.ts";
import { unlessLockedOut } from "./lockout.ts";
import { useChanges } from "./parts.tsx";
import { Warnings } from "./rule-parts.tsx";

const KEYS_INTERVAL_MS = 10_000;

const DELAYED = {
  "": "until the token expires",
  forbidDelayed: "forbidden",
  allowDelayed: "also after the token expires",
} as const;

function delayedOf({ forbidDelayed, allowDelayed }: Issuer): keyof typeof DELAYED {
  if (forbidDelayed) return "forbidDelayed";
  return allowDelayed ? "allowDelayed" : "";
}

function DelayedField({ selected = "" }: { readonly selected?: string }): VNode {
  return (
    <label>
      Delayed messages and schedules
      <select name="delayed">
        {Object.entries(DELAYED).map(([setting, text]) => (
          <option key={setting} value={setting} selected={setting === selected}>
            {text}
          </option>
        ))}
      </select>
    </label>
  );
}

function settingsIn(value: Values): object {
  const texts = [
    "audience",
    "jwksUrl",
    "userClaim",
    "groupsClaim",
    "grantsClaim",
    "userPrefix",
    "adminGroup",
    "revoker",
  ].map((name) => [name, value(name).trim()]);
  return {
    ...Object.fromEntries(texts.filter(([, text]) => text !== "")),
    algorithms: wordsIn(value("algorithms")),
    ...(value("delayed") === "" ? {} : { [value("delayed")]: true }),
    ...(value("sharedUsers") === "" ? {} : { sharedUsers: true }),
    ...(value("keys").trim() === "" ? {} : { keys: keysIn(value("keys")) }),
  };
}

function claimsOf({ userClaim = "sub", groupsClaim, grantsClaim, userPrefix }: Issuer): string {
  const groups = groupsClaim ? `, groups from ${groupsClaim}` : "";
  const grants = grantsClaim ? `, grants from ${grantsClaim}` : "";
  return `user from ${userClaim}${userPrefix ? ` after "${userPrefix}"` : ""}${groups}${grants}`;
}

export function Issuers(): VNode {
  const { result, failure, refresh } = usePolled(access.issuers, 5_000);
  const [warnings, setWarnings] = useState<readonly string[]>([]);
  // This is a request of its own, so that a slow JWKS URL does not hold up the list.
  const keys = usePolled(access.keyFailures, KEYS_INTERVAL_MS);
  const { act, notify } = useChanges(() => {
    refresh();
    keys.refresh();
  });
  const set = async (value: Values): Promise<void> => {
    const name = value("name").trim();
    const settings = settingsIn(value);
    const response = await unlessLockedOut(value, name, (force) => access.setIssuer(name, settings, force));
    setWarnings(response.warnings ?? []);
    await notify(`saved the issuer ${name}`);
  };
  const actions = (issuer: Issuer): VNode => {
    const { name, adminGroup } = issuer;
    const setDelayed = async (value: Values): Promise<void> => {
      const chosen = value("delayed");
      const change = { forbidDelayed: chosen === "forbidDelayed", allowDelayed: chosen === "allowDelayed" };
      setWarnings((await access.changeIssuer(name, change)).warnings ?? []);
      await notify(`changed ${name}`);
    };
    const lockout = adminGroup ? " If you logged in with one of them, you will be locked out." : "";
    return (
      <div class="line">
        <FormButton label="Delays" title={`Delays of ${name}`} action="Save" onSubmit={setDelayed}>
          <p class="hint">After a change, connections with its tokens end.</p>
          <DelayedField selected={delayedOf(issuer)} />
        </FormButton>
        <ConfirmButton
          label="Remove"
          question={`Remove ${name}? Connections with its tokens end.${lockout}`}
          onConfirm={() => act(() => access.removeIssuer(name, lockout !== ""), `removed ${name}`)}
        />
      </div>
    );
  };
  const columns: readonly Column<Issuer>[] = [
    { name: "Issuer", cell: ({ name }) => <Name text={name} /> },
    { name: "Audience", cell: ({ audience }) => <Name text={audience} /> },
    { name: "Algorithms", cell: ({ algorithms }) => <Name text={algorithms.join(", ")} /> },
    { name: "Keys", cell: ({ jwksUrl }) => <Name text={jwksUrl ?? "stored"} /> },
    { name: "Claims", cell: (issuer) => <Name text={claimsOf(issuer)} /> },
    { name: "Administrators", cell: ({ adminGroup }) => <Name text={adminGroup ?? "none"} /> },
    { name: "Revoker", cell: ({ revoker }) => <Name text={revoker ?? "none"} /> },
    { name: "Delayed messages", cell: (issuer) => <Name text={DELAYED[delayedOf(issuer)]} /> },
    { name: "Actions", cell: actions },
  ];
  return (
    <>
      <div class="row tools">
        <p class="hint">An issuer signs tokens (JWT) with which users log in without a password.</p>
        <FormButton label="New issuer" action="Save" onSubmit={set}>
          <Field
            label="Issuer"
            name="name"
            required
            hint="The iss claim. An issuer of the same name is replaced, but keeps its restrictions."
          />
          <div class="pairs">
            <Field label="Audience" name="audience" required hint="The aud claim." />
            <Field label="Algorithms" name="algorithms" required defaultValue="RS256" />
          </div>
          <Field label="JWKS URL" name="jwksUrl" type="url" />
          <label>
            Or the keys, as JWK or JWKS
            <textarea name="keys" rows={2} spellcheck={false} />
          </label>
          <div class="pairs">
            <Field label="User claim" name="userClaim" placeholder="sub" />
            <Field label="Groups claim" name="groupsClaim" />
          </div>
          <Field
            label="Grants claim"
            name="grantsClaim"
            hint="Tokens list their own permissions in this claim. If empty, they cannot."
          />
          <Field label="User prefix" name="userPrefix" hint="Keeps the names of several issuers apart." />
          <Field
            label="Admin group"
            name="adminGroup"
            hint="Tokens with this group have all permissions. If empty, no token does."
          />
          <Field
            label="Revoker"
            name="revoker"
            hint="This user or @group may revoke the issuer's tokens. If empty, only administrators may."
          />
          <label class="check">
            <input type="checkbox" name="sharedUsers" />
            The same name from another issuer is the same user
          </label>
          <DelayedField />
        </FormButton>
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      {keys.result?.map(({ issuer, reason, hasKeys }) => (
        <p key={issuer} class="failure" role="alert">
          <Prose
            text={`The JWKS URL of ${issuer} fails: ${reason}. ${hasKeys ? "The node still uses the keys that it fetched earlier." : "Its tokens are refused."}`}
          />
        </p>
      ))}
      <Warnings warnings={warnings} />
      <Grid
        caption="Issuers"
        columns={columns}
        rows={result?.issuers}
        keyOf={({ name }) => name}
        empty="There is none, so every token is refused."
      />
    </>
  );
}
