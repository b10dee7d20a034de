/** The user to whom the topic, the retained message or the idempotency key of a command counts. */
import type { Actor } from "../../access/commands.js";
import { FAIR_SHARES_SINCE } from "../../behaviour.js";
import { BRIDGE_PUBLISHERS } from "../../consumers/consumer-view.js";
import type { State } from "../../state.js";

export interface Charged {
  readonly actor?: Actor;
  readonly publisher?: number;
  /** For a publish that the machine makes in a user's name. */
  readonly onBehalfOf?: string;
}

/** "" before behaviour 7, whose records have no place for a user. */
export function chargedUser(state: State, { onBehalfOf, actor, publisher = 0 }: Charged): string {
  if (state.behaviour < FAIR_SHARES_SINCE) return "";
  const user = onBehalfOf ?? actor?.login?.user ?? userOfPublisher(state, publisher);
  return user === "" ? "" : state.holdings.nameOf(user);
}

function userOfPublisher({ consumers, sessions }: State, publisher: number): string {
  if (publisher > BRIDGE_PUBLISHERS)
    return consumers.byNumber(publisher - BRIDGE_PUBLISHERS)?.settings.user ?? "";
  return sessions.byNumber(publisher)?.login.user ?? "";
}
