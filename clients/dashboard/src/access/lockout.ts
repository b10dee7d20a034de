/** Makes a form ask before its change gives up the cluster's last administrator. */
import { JangadaError } from "@jangada/client";
import { assertConfirmed, type Values } from "../form.tsx";

const LOCKOUT =
  "You would no longer be an administrator, and no other user with a password is one, so you would be locked out.";

/** Sends a form's `change`. If that would lock the administrator out, it is sent again only once confirmed. */
export async function unlessLockedOut<Result>(
  value: Values,
  change: unknown,
  send: (force: boolean) => Promise<Result>,
): Promise<Result> {
  try {
    return await send(false);
  } catch (error) {
    if (!(error instanceof JangadaError && error.code === "last_administrator")) throw error;
    assertConfirmed(value, change, [LOCKOUT]);
    return await send(true);
  }
}
