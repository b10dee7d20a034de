/** Form fields for setting the administrator's own password or another user's. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Field, type Values } from "../form.tsx";

/**
 * The form fields for the administrator's own password. The password is never generated, and must be typed
 * twice, because a mistake would lock the administrator out.
 */
export function OwnPassword(): VNode {
  return (
    <>
      <Field label="Password" name="password" type="password" autocomplete="new-password" required />
      <Field label="Repeat it" name="again" type="password" autocomplete="new-password" required />
    </>
  );
}

export function ownPassword(value: Values): string {
  if (value("password") !== value("again")) throw new Error("the two passwords differ");
  return value("password");
}

export function OtherPassword(): VNode {
  const [kind, setKind] = useState("generated");
  return (
    <>
      <label>
        Logs in with
        <select name="kind" value={kind} onChange={({ currentTarget }) => setKind(currentTarget.value)}>
          <option value="generated">a generated password</option>
          <option value="chosen">a chosen password</option>
          <option value="none">tokens only</option>
        </select>
      </label>
      {kind === "chosen" && (
        <Field label="Password" name="password" type="password" autocomplete="new-password" required />
      )}
    </>
  );
}

/**
 * Returns the password that the administrator entered in the form for another user. Returns
 * `{ password: null }` for the choice "tokens only", and `undefined` if the node should generate a password.
 */
export function otherPassword(value: Values): { readonly password: string | null } | undefined {
  if (value("kind") === "generated") return undefined;
  return { password: value("kind") === "none" ? null : value("password") };
}
