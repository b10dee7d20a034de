/** Choosing a password, and showing a generated one. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { copy } from "../commands.js";
import { Dialog } from "../dialog.js";
import { Field, type Values } from "../form.js";
import { messageOf } from "../use-polled.js";
import type { ChangedUser } from "./api.js";

/** Typed twice and never generated: a slip would lock the administrator out. */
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

/** `undefined` where the node generates it. */
export function otherPassword(value: Values): { readonly password: string | null } | undefined {
  if (value("kind") === "generated") return undefined;
  return { password: value("kind") === "none" ? null : value("password") };
}

export function Generated({
  name,
  password,
  onClose,
}: Required<ChangedUser> & { readonly onClose: () => void }): VNode {
  const [outcome, setOutcome] = useState("");
  const copyIt = (): Promise<void> =>
    copy(password)
      .then(() => "copied", messageOf)
      .then(setOutcome);
  return (
    <Dialog title={`New password of ${name}`} onClose={onClose}>
      {(close) => (
        <>
          <p class="hint">It is shown only now: the nodes keep a hash of it.</p>
          <code class="secret">{password}</code>
          <div class="row">
            <button type="button" onClick={copyIt}>
              Copy
            </button>
            <button type="button" onClick={close}>
              Done
            </button>
            <span aria-live="polite">{outcome}</span>
          </div>
        </>
      )}
    </Dialog>
  );
}
