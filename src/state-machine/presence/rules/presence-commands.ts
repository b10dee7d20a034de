/** Presence, and the announcements of clients: retained messages that the machine publishes when connections come and go. */

import { limits } from "../../../base/limits/limits.js";
import { CLIENTS_PREFIX, clientTopicOf } from "../../../base/topic-names/topic-name.js";
import type { Actor } from "../../access/commands.js";
import { PRESENCE_SINCE } from "../../behaviour.js";
import type { Envelope } from "../../command.js";
import { type CommandResult, DONE, type EffectList, ownerOf, UPGRADE_PENDING } from "../../effects.js";
import { nodeOf } from "../../sessions/rules/node-commands.js";
import type { State } from "../../state.js";
import { NO_PROPERTIES } from "../../topics/commands.js";
import { chargedUser } from "../../topics/rules/charged-user.js";
import { applyPublish } from "../../topics/rules/publish.js";
import { createTopic, topicsFit } from "../../topics/rules/topic-commands.js";
import { NO_RETENTION } from "../../topics/topic-records.js";
import type { AnnounceClientsCommand, HoldPresenceCommand, ReleasePresenceCommand } from "../commands.js";

/** Bounds the pause of one envelope; further presences that are due wait for the next. */
const DUE_PER_ENVELOPE_MAX = 4_096;
const NO_PAYLOAD = new Uint8Array(0);
const ENCODER = new TextEncoder();

/** A repeat does nothing, so a node may send a hold again whenever it is unsure. */
export function applyHold(
  state: State,
  command: HoldPresenceCommand & { readonly actor?: Actor },
  effects: EffectList,
  envelope: Envelope,
): CommandResult {
  // So that the end of this process is noticed, even if its `node-up` has not been applied.
  const { owner } = nodeOf(state, envelope.origin, envelope.incarnation, effects);
  const { presences, timeMs } = state;
  const { topic, hold, graceMs, info, autoCreate } = command;
  if (state.behaviour < PRESENCE_SINCE) return UPGRADE_PENDING;
  if (presences.has(owner, hold)) return DONE;
  const present = presences.byTopic(topic);
  // Its message may have been deleted by hand since the first holder came.
  if (present === undefined || !state.retained.has(state.topics.byName(topic)?.id ?? 0, timeMs)) {
    const user = command.actor?.login?.user ?? "";
    const result = retain(state, topic, { user, since: state.dateMs, info }, effects, { autoCreate, user });
    if (result.kind !== "published") return result;
  }
  const presence = present ?? presences.create(state.takeSource(), topic);
  presences.hold(presence, owner, hold, Math.min(graceMs, limits.presenceGraceMsMax));
  return DONE;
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

/** Publishes the empty message of each presence whose grace is over. That needs no right: a presence must not outlive its connections. */
export function endDuePresences(state: State, effects: EffectList): void {
  for (let i = 0; i < DUE_PER_ENVELOPE_MAX; i += 1) {
    const presence = state.presences.takeDue(state.timeMs);
    if (presence === undefined) return;
    retain(state, presence.topic, null, effects);
  }
}

/** Turning it on announces the clients that are connected. Turning it off removes the retained messages, which would go stale. */
export function applyAnnounceClients(state: State, { isOn }: AnnounceClientsCommand): CommandResult {
  const { presences, sessions, retained } = state;
  if (state.behaviour < PRESENCE_SINCE) return UPGRADE_PENDING;
  if (isOn === presences.announcesClients) return DONE;
  presences.announcesClients = isOn;
  if (isOn) for (const session of sessions.page(0, sessions.size)) presences.noteClient(session, null, true);
  // At the beginning of time nothing has expired.
  else for (const { topic } of retained.matching([`${CLIENTS_PREFIX}#`], 0)) retained.delete(topic.id);
  return DONE;
}

/** Runs after each command, when no session is half changed. An event that finds no room is left out. */
export function announceClients(state: State, effects: EffectList): void {
  const { timeMs, dateMs: time, topics } = state;
  for (const { clientId, user, node, reason, isPassing, makesTopic } of state.presences.clientEvents.splice(
    0,
  )) {
    const topic = clientTopicOf(clientId);
    if (makesTopic && topics.byName(topic) === undefined && topicsFit(state, [topic]))
      effects.topicCreated(
        createTopic(state, topic, NO_RETENTION, chargedUser(state, { onBehalfOf: user })).ref,
      );
    // Many clients draw a new id for each connection, and those would stay for ever.
    const expiresAtMs = reason !== null && isPassing ? timeMs + limits.goneClientMs : 0;
    const value = { clientId, connected: reason === null, user, node, time, reason };
    // At the ceiling of retained messages only the empty one fits, and the last one must not stay when it is wrong.
    if (retain(state, topic, value, effects, { expiresAtMs, user }).kind === "failed")
      retain(state, topic, null, effects);
  }
}

function retain(
  state: State,
  topic: string,
  value: object | null,
  effects: EffectList,
  { autoCreate = false, expiresAtMs = 0, user = "" } = {},
): CommandResult {
  const message = {
    payload: value === null ? NO_PAYLOAD : ENCODER.encode(JSON.stringify(value)),
    contentType: value === null ? "" : "application/json",
    qos: 1,
    retain: true,
    expiresAtMs,
    properties: NO_PROPERTIES,
  } as const;
  return applyPublish(
    state,
    {
      kind: "publish",
      topic,
      messages: [message],
      autoCreate,
      idempotency: null,
      publisher: 0,
      receipt: null,
      onBehalfOf: user,
      isOwed: true,
    },
    effects,
  );
}
