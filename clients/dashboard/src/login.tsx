/** The login form and the header's account controls, shared by the dashboard and the chat. */
import type { Identity } from "@jangada/client";
import { Fragment, type VNode } from "preact";
import { jangada } from "./api.ts";
import { Field, Form } from "./form.tsx";
import { useRunAction } from "./notice.tsx";
import { needsLogin } from "./permissions.ts";
import type { AuthenticationState } from "./use-authentication.ts";

interface AccountProps {
  readonly auth: AuthenticationState;
}

export function Account({ auth: { identity, showsForm, setForm } }: AccountProps): VNode | null {
  const runAction = useRunAction();
  if (identity === null || identity.open || showsForm) return null;
  const logOut = (): Promise<void> => jangada.logOut();
  return (
    <div class="account">
      <bdi title={identity.user ?? undefined}>{identity.user ?? "not logged in"}</bdi>
      {identity.user === null ? (
        <button type="button" onClick={() => setForm("asked")}>
          Log in
        </button>
      ) : (
        <button type="button" onClick={() => runAction(logOut, "")}>
          Log out
        </button>
      )}
    </div>
  );
}

interface AdmittedProps {
  readonly auth: AuthenticationState;
  readonly children: (identity: Identity) => VNode;
}

/**
 * Renders either the login form or the page's content. The content is remounted when the user changes, so
 * that none of the previous user's data stays on screen.
 */
export function LoginGate({ auth, children }: AdmittedProps): VNode {
  const { identity, failure, showsForm, form, setForm } = auth;
  if (identity === null) return <p class={failure === null ? undefined : "failure"}>{failure ?? "…"}</p>;
  if (!showsForm) return <Fragment key={`user ${identity.user ?? ""}`}>{children(identity)}</Fragment>;
  return (
    <section class="login" aria-labelledby="login">
      <h2 id="login">Log in</h2>
      {form === "ended" && <p class="hint">You have been logged out.</p>}
      <Form
        action="Log in"
        takesFocus
        onSubmit={(value) => jangada.logIn(value("user").trim(), value("password"))}
        onCancel={needsLogin(identity) ? undefined : () => setForm(null)}
        cancel="Continue as a visitor"
      >
        <Field label="User" name="user" autocomplete="username" />
        <Field label="Password" name="password" type="password" autocomplete="current-password" required />
      </Form>
      <p class="foot">
        <small>
          A token from your identity provider works as the password, without a name. To add an administrator,
          run this on the node's machine: <code>jangada user add NAME --groups @admins</code>
        </small>
      </p>
    </section>
  );
}
