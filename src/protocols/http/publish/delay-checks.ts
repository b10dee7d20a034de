/** Checks a delayed publish that arrived over HTTP, alone or in a transaction, before it is submitted. */
import type { Warn } from "../../../../common/units.ts";
import type { Identity } from "../../../base/access/model.ts";
import type { DelayCommand } from "../../../state-machine/command.ts";
import { controlledWithKey } from "../../../state-machine/delays/owners.ts";
import { assertWithinLifetime } from "../../delay-lifetime.ts";
import type { HttpContext } from "../context.ts";

/**
 * Throws `not_authorized` if the message would outlive its sender's credentials. Warns an administrator who
 * replaces another user's message, because that user's program can then no longer replace or cancel it.
 */
export function checkDelayed(
  { gate, broker: { state } }: HttpContext,
  identity: Identity,
  command: DelayCommand,
  warn: Warn,
): void {
  assertWithinLifetime(gate, identity, command);
  const taken = controlledWithKey(state, identity, command).find(
    (waiting) => waiting.user !== identity.user && !waiting.hasNoOwner(),
  );
  if (taken === undefined) return;
  const owner = taken.user === "" ? "an anonymous client" : JSON.stringify(taken.user);
  warn(
    `this replaces a delayed message of ${owner} and makes it yours; if that user sends the key again, and is no administrator, there will be two`,
  );
}
