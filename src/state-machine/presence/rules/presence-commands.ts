/**
 * Applies the commands for presence and client events. Both are retained messages that the state machine
 * publishes when clients connect and disconnect.
 */

import type { Identity } from "../../../base/access/model.ts";
import { limits } from "../../../base/limits/limits.ts";
import { CLIENTS_PREFIX, clientTopicOf } from "../../../base/topic-names/topic-name.ts";
import type { CommandActor } from "../../access/commands.ts";
import type { Envelope } from "../../command.ts";
import { type CommandResult, DONE, type EffectList, ownerOf } from "../../effects.ts";
import { createMessage } from "../../message.ts";
import { BROKER_PUBLISHER, type Publisher } from "../../publisher.ts";
import { DROPS_SINCE, REVOKED_TOKENS_SINCE } from "../../replay-rules.ts";
import { ensureNode } from "../../sessions/rules/node-commands.ts";
import type { State } from "../../state.ts";
import { chargedUser } from "../../topics/rules/charged-user.ts";
import { publisherOfActor } from "../../topics/rules/command-publisher.ts";
import { applyPublish } from "../../topics/rules/publish.ts";
import { createTopic, topicsFit } from "../../topics/rules/topic-commands.ts";
import { NO_RETENTION } from "../../topics/topic-records.ts";
import type {
  AnnounceClientsCommand,
  EndPresenceCommand,
  HoldPresenceCommand,
  ReleasePresenceCommand,
} from "../commands.ts";

/**
 * The maximum number of retained "online" messages of disconnected clients that are cleared per log entry. It
 * bounds how long the entry blocks the event loop. The rest wait for the next entry.
 */
const DUE_PER_ENVELOPE_MAX = 4_096;
const NO_PAYLOAD = new Uint8Array(0);
const ENCODER = new TextEncoder();

/**
 * Marks a client connection as online in a presence topic, and publishes the topic's retained "online"
 * message if needed. The command is idempotent, so a node may resubmit it whenever it is unsure of the
 * outcome.
 */
export function applyHold(
  state: State,
  command: HoldPresenceCommand & { readonly actor?: CommandActor },
  effects: EffectList,
  envelope: Envelope,
): CommandResult {
  // Add the submitting node to the table of running nodes, in case its startup command has not been applied
  // yet. Otherwise a crash of that node would go unnoticed, and its client would stay "online".
  const { owner } = ensureNode(state, envelope.origin, envelope.incarnation, effects);
  const { presences, timeMs } = state;
  const { topic, hold, graceMs, info, autoCreate } = command;
  if (presences.has(owner, hold)) return DONE;
  const present = presences.byTopic(topic);
  // Publish the topic's retained "online" message if the topic was not marked as online yet, or if someone
  // has deleted that message.
  if (present === undefined || !state.retained.has(state.topics.byName(topic)?.id ?? 0, timeMs)) {
    const user = command.actor?.identity?.user ?? "";
    // The message carries the client's own `info`, so it must not appear to come from the broker.
    const publisher = publisherOfActor(command.actor);
    const result = retain(state, topic, { user, since: state.dateMs, info }, effects, {
      autoCreate,
      user,
      publisher,
    });
    if (result.kind !== "published") return result;
  }
  const presence = present ?? presences.create(state.takeSource(), topic);
  presences.hold(
    presence,
    owner,
    hold,
    Math.min(graceMs, limits.presenceGraceMsMax),
    tokenOf(state, command.actor),
  );
  return DONE;
}

/** Returns as much of a client's identity as a revocation needs, or `null` if it has no token or certificate to revoke. */
export function tokenOf({ clusterVersion }: State, actor: CommandActor | undefined): Identity | null {
  if (clusterVersion < REVOKED_TOKENS_SINCE || !actor?.identity) return null;
  const { by, user, issuer, revision, token, certificates } = actor.identity;
  if (by !== "token" && certificates === undefined) return null;
  return {
    by,
    user,
    issuer,
    revision,
    groups: [],
    expiresAtMs: 0,
    ...(token && { token }),
    ...(certificates && { certificates }),
  };
}

export function applyReleasePresence(
  { presences, timeMs }: State,
  { hold }: ReleasePresenceCommand,
  _: EffectList,
  envelope: Envelope,
): CommandResult {
  presences.release(ownerOf(envelope), hold, timeMs);
  return DONE;
}

export function applyEndPresence(
  { presences, timeMs }: State,
  { hold }: EndPresenceCommand,
  _: EffectList,
  envelope: Envelope,
): CommandResult {
  presences.end(ownerOf(envelope), hold, timeMs);
  return DONE;
}

/**
 * Clears the retained "online" message of each topic whose clients have disconnected and not returned in
 * time. No write permission is checked, because a client that has lost its permission would otherwise appear
 * online forever.
 */
export function endDuePresences(state: State, effects: EffectList): void {
  for (let i = 0; i < DUE_PER_ENVELOPE_MAX; i += 1) {
    const presence = state.presences.takeDue(state.timeMs);
    if (presence === undefined) return;
    retain(state, presence.topic, null, effects);
  }
}

/**
 * Turns client events under `$clients/` on or off. Turning them on publishes an event for each connected
 * client. Turning them off removes the retained messages, which would become stale.
 */
export function applyAnnounceClients(state: State, { isOn }: AnnounceClientsCommand): CommandResult {
  const { presences, sessions, retained } = state;
  if (isOn === presences.announcesClients) return DONE;
  presences.announcesClients = isOn;
  if (isOn && state.clusterVersion >= DROPS_SINCE) state.recordingStart.beginClientEvents(state.head);
  if (isOn)
    for (const session of sessions.page(0, sessions.size))
      presences.noteClient(session, null, { makesTopic: true });
  // Delete all retained status messages under `$clients/`. `matching` skips messages that have expired by the
  // given time, so pass 0 to include those too.
  else for (const { topic } of retained.matching([`${CLIENTS_PREFIX}#`], 0)) retained.delete(topic.id);
  return DONE;
}

/**
 * Publishes the queued client connect and disconnect events under `$clients/`. It runs after each command, so
 * that nothing is published while a session is only partly updated. An event is dropped if it would exceed a
 * limit, such as that on topics or retained messages.
 */
export function announceClients(state: State, effects: EffectList): void {
  const { timeMs, dateMs: time, topics } = state;
  for (const event of state.presences.clientEvents.splice(0)) {
    const { clientId, user, node, reason, clientReason, isPassing, makesTopic } = event;
    const topic = clientTopicOf(clientId);
    if (makesTopic && topics.byName(topic) === undefined && topicsFit(state, [topic]))
      effects.topicCreated(
        createTopic(state, topic, NO_RETENTION, chargedUser(state, { onBehalfOf: user })).ref,
      );
    // Let the disconnect event of a non-persistent session expire. Many clients generate a new id for each
    // connection, and their events would accumulate forever.
    const expiresAtMs = reason !== null && isPassing ? timeMs + limits.goneClientMs : 0;
    const mistake = event.lacksExpiry && { noSessionExpiry: true };
    const value = {
      clientId,
      connected: reason === null,
      user,
      node,
      time,
      reason,
      ...clientReason,
      ...mistake,
    };
    // If the client's new status cannot be stored because retained messages are at their limit, delete its
    // previous status, which is now wrong. The deletion needs no space, so the limit cannot reject it.
    if (retain(state, topic, value, effects, { expiresAtMs, user }).kind === "failed")
      retain(state, topic, null, effects);
  }
}

interface RetainOptions {
  readonly autoCreate?: boolean;
  readonly expiresAtMs?: number;
  /** The user who is charged for the message. */
  readonly user?: string;
  readonly publisher?: Publisher | null;
}

function retain(
  state: State,
  topic: string,
  value: object | null,
  effects: EffectList,
  { autoCreate = false, expiresAtMs = 0, user = "", publisher = BROKER_PUBLISHER }: RetainOptions = {},
): CommandResult {
  const message = createMessage({
    payload: value === null ? NO_PAYLOAD : ENCODER.encode(JSON.stringify(value)),
    contentType: value === null ? "" : "application/json",
    retain: true,
    expiresAtMs,
  });
  return applyPublish(
    state,
    {
      kind: "publish",
      topic,
      messages: [message],
      autoCreate,
      idempotency: null,
      sessionNumber: 0,
      receipt: null,
      onBehalfOf: user,
      publisher,
      isBrokerInitiated: true,
    },
    effects,
  );
}
