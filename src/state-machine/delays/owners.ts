/**
 * Decides which delayed publishes a client controls, that is, may list, replace and cancel:
 *
 * 1. Those of its own user. Each user has separate keys, and anonymous clients count as one user.
 * 2. Those that were sent before authentication was enabled. They have no owner, so that their sender can
 *    replace them once it has credentials.
 * 3. All of them, if it is an administrator, or below cluster version 12.
 *
 * The client also needs permission for the topic, which is checked separately.
 */
import { ADMINS, type Identity, LOCAL_IDENTITY } from "../../base/access/model.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import type { CommandActor } from "../access/commands.ts";
import { SAFE_ACCESS_SINCE } from "../replay-rules.ts";
import type { DelayedView } from "./delay-view.ts";
import type { DelayedPublishes, PendingPublish } from "./delays.ts";

interface Rules {
  readonly clusterVersion: number;
  readonly access: AccessRules;
}

/** Returns the sender of a command. Only a node's own commands have no actor, and they control everything. */
export function senderOf({ actor }: { readonly actor?: CommandActor }): Identity {
  return actor?.identity ?? LOCAL_IDENTITY;
}

export function controlsAll({ clusterVersion, access }: Rules, identity: Identity): boolean {
  return clusterVersion < SAFE_ACCESS_SINCE || access.subjectsOf(identity).includes(ADMINS);
}

/** Returns a test for the delayed publishes that a client controls. */
export function controlledBy(rules: Rules, identity: Identity): (waiting: DelayedView) => boolean {
  if (controlsAll(rules, identity)) return () => true;
  return (waiting) => waiting.user === identity.user || waiting.hasNoOwner();
}

/**
 * Returns the delayed publishes with a topic and key that a client controls. Its own comes first, and the others
 * follow in order of arrival, so that all nodes get the same list.
 */
export function controlledWithKey(
  state: Rules & { readonly delays: Pick<DelayedPublishes, "find" | "withKey"> },
  identity: Identity,
  { topic, key }: Pick<DelayedView, "topic" | "key">,
): PendingPublish[] {
  const { delays } = state;
  const own = delays.find(topic, key, identity.user);
  const candidates = controlsAll(state, identity)
    ? delays.withKey(topic, key)
    : [delays.find(topic, key, "") ?? []].flat().filter((waiting) => waiting.hasNoOwner());
  const others = candidates.filter((it) => it !== own).sort((one, other) => one.number - other.number);
  return own === undefined ? others : [own, ...others];
}
