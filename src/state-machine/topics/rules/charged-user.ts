/**
 * Determines which user is charged for the topic, retained message or idempotency key that a command creates.
 */
import type { CommandActor } from "../../access/commands.ts";
import { FAIR_QUOTAS_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import { SESSION_PUBLISHERS_MAX } from "../publisher-ids.ts";

export interface Charged {
  readonly actor?: CommandActor;
  readonly sessionNumber?: number;
  /** The user to charge when the state machine itself publishes on a user's behalf. */
  readonly onBehalfOf?: string;
}

/**
 * Returns the user against whose quota the data that a command creates is counted. Before cluster version 7
 * it returns "", because the on-disk format has no field for the user.
 */
export function chargedUser(state: State, { onBehalfOf, actor, sessionNumber = 0 }: Charged): string {
  if (state.clusterVersion < FAIR_QUOTAS_SINCE) return "";
  const user = onBehalfOf ?? actor?.identity?.user ?? userOfPublisher(state, sessionNumber);
  return user === "" ? "" : state.holdings.nameOf(user);
}

function userOfPublisher(state: State, sessionNumber: number): string {
  if (sessionNumber <= SESSION_PUBLISHERS_MAX)
    return state.sessions.byNumber(sessionNumber)?.identity.user ?? "";
  for (const userOf of state.hooks.userOfPublisher) {
    const user = userOf(state, sessionNumber);
    if (user !== undefined) return user;
  }
  return "";
}
