/**
 * Determines which user is charged for the topic, retained message or idempotency key that a command creates.
 */
import type { CommandActor } from "../../access/commands.js";
import { FAIR_QUOTAS_SINCE } from "../../cluster-version.js";
import { BRIDGE_PUBLISHERS } from "../../consumers/consumer-view.js";
import type { State } from "../../state.js";

export interface Charged {
  readonly actor?: CommandActor;
  readonly publisher?: number;
  /** The user to charge when the state machine itself publishes on a user's behalf. */
  readonly onBehalfOf?: string;
}

/**
 * Returns the user against whose quota the data that a command creates is counted. Before cluster version 7
 * it returns "", because the on-disk format has no field for the user.
 */
export function chargedUser(state: State, { onBehalfOf, actor, publisher = 0 }: Charged): string {
  if (state.clusterVersion < FAIR_QUOTAS_SINCE) return "";
  const user = onBehalfOf ?? actor?.identity?.user ?? userOfPublisher(state, publisher);
  return user === "" ? "" : state.holdings.nameOf(user);
}

function userOfPublisher({ consumers, sessions }: State, publisher: number): string {
  if (publisher > BRIDGE_PUBLISHERS)
    return consumers.byNumber(publisher - BRIDGE_PUBLISHERS)?.settings.user ?? "";
  return sessions.byNumber(publisher)?.identity.user ?? "";
}
