/** Determines who published the messages of a command, from the identity that the node authenticated. */
import type { CommandActor } from "../../access/commands.ts";
import { BROKER_PUBLISHER, clientPublisher, type Publisher } from "../../publisher.ts";
import type { State } from "../../state.ts";
import type { PublishCommand } from "../commands.ts";

export interface Attributed extends Pick<PublishCommand, "sessionNumber" | "epoch" | "receipt"> {
  readonly actor?: CommandActor | undefined;
  /**
   * The publisher to record when the state machine itself builds the publish, as it does for a will message.
   * An encoded command has no such field.
   */
  readonly publisher?: Publisher | null;
}

export function publisherOfCommand(state: State, command: Attributed): Publisher | null {
  const { publisher, sessionNumber, receipt } = command;
  if (publisher !== undefined) return publisher;
  if (sessionNumber === 0) return publisherOfActor(command.actor);
  const epoch = receipt === null ? command.epoch : receipt.epoch;
  const session = state.sessions.byNumber(sessionNumber);
  if (epoch === undefined || epoch === session?.epoch) return session?.publisher ?? null;
  // The publish comes from an earlier connection. Its session may be gone, or may have another user by now.
  return state.endedConnections.publisherOf(sessionNumber, epoch);
}

/** Returns the publisher of a command that has no MQTT session. Only the broker's own commands lack an actor. */
export function publisherOfActor(actor: CommandActor | undefined): Publisher | null {
  if (actor === undefined) return BROKER_PUBLISHER;
  return actor.identity === null ? null : clientPublisher(actor.identity.user, "");
}
