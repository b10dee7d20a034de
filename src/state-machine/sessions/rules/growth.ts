/** Estimates, for admission control, the resources that connections and subscriptions need. */

import { OPEN_IDENTITY } from "../../../base/access/model.ts";
import { clientTopicOf } from "../../../base/topic-names/topic-name.ts";
import { willKeyOf } from "../../delays/delays.ts";
import type { GrowthRules } from "../../feature.ts";
import { COSTS } from "../../footprint.ts";
import { bodyBytes } from "../../message.ts";
import { type Growth, JITTER_BYTES, Needs } from "../../needs.ts";
import { announcementCost } from "../../presence/costs.ts";
import type { State } from "../../state.ts";
import { checkWrite, demandTopic } from "../../topics/rules/growth.ts";
import type { OpenSessionCommand, ReauthenticateCommand, SubscribeCommand, Will } from "../commands.ts";
import { identityCost, passCost, sessionCost, subscriptionsCost, willCost } from "../costs.ts";
import type { SessionState } from "../session-state.ts";
import { willBytesOf } from "../sessions.ts";
import { areSameTerms } from "../subscription.ts";
import { willPublishOf } from "./session-lifecycle.ts";

/**
 * A client may repeat its existing subscriptions even on a node that is out of memory, as long as that takes
 * less than this many bytes in total. Each SUBSCRIBE uses memory until its retained messages are
 * acknowledged, so without a limit, a client that never acknowledges could use ever more.
 */
const FEW_PASSES_BYTES = 16 * 1024;

export const OPEN_SESSION_GROWTH: GrowthRules<OpenSessionCommand> = { disk: () => "takes", check: checkOpen };
export const SUBSCRIBE_GROWTH: GrowthRules<SubscribeCommand> = { disk: () => "takes", check: checkSubscribe };
/** A renewed token replaces the old one, so it is accepted on a full disk, and counts only if it is larger. */
export const REAUTHENTICATE_GROWTH: GrowthRules<ReauthenticateCommand> = {
  disk: () => "none",
  check({ sessions }, { session, identity }, needs) {
    const bytes = identityCost(identity) - identityCost(sessions.byNumber(session)?.identity ?? identity);
    needs.user = identity.user;
    if (bytes > 0) needs.memory = { kind: "session", bytes };
  },
};

/**
 * Adds to `needs` the memory, disk space and quota that an MQTT CONNECT requires. If the will message names a
 * new topic, that topic counts against the user's quota. The node-wide topic limit is not checked, because
 * the CONNECT does not create the topic yet.
 */
function checkOpen(state: State, command: OpenSessionCommand, needs: Needs): void {
  const { clientId, will, identity } = command;
  const { sessions, sessionsMax, willBytesMax } = state;
  const known = sessions.byClientId(clientId);
  needs.user = identity?.user ?? "";
  needs.memory = memoryOfOpen(state, command, known);
  needs.causedBytes +=
    state.delays.wills.get(willKeyOf(clientId))?.bodyBytes ?? willBytesOf(known?.will ?? null);
  const more = willBytesOf(will) - willBytesOf(known?.will ?? null);
  const own = new Needs();
  if (will !== null) demandTopic(state, will.topic, own);
  if (state.presences.announcesClients && command.withoutTopic !== true)
    demandTopic(state, clientTopicOf(clientId), own);
  own.demands.push(
    { pool: "sessions", more: Number(known === undefined), used: sessions.size, max: sessionsMax },
    { pool: "willBytes", more, used: sessions.willBytes, max: willBytesMax },
  );
  // Request the resources for this CONNECT. If it resumes a persistent session, set `isWork`, which checks
  // the request against a more generous quota. A user whose normal quota is full must still be able to
  // reconnect, even with a will message, and fetch queued messages.
  for (const demand of own.demands)
    needs.demands.push(known?.isPersistent ? { ...demand, isWork: true } : demand);
}

function memoryOfOpen(
  state: State,
  command: OpenSessionCommand,
  known: SessionState | undefined,
): Growth | null {
  const { clientId, expirySeconds, will, identity = OPEN_IDENTITY } = command;
  const moreGrants = Math.max(0, identityCost(identity) - identityCost(known?.identity ?? OPEN_IDENTITY));
  const isAnnounced = state.presences.announcesClients && command.withoutTopic !== true;
  const bytes =
    (known === undefined ? sessionCost(clientId) : 0) +
    moreGrants +
    chargedWillBytes(will) +
    (will !== null && state.topics.isNew(will.topic) ? state.costOfName(will.topic) : 0) +
    (isAnnounced ? announcementCost(state, clientId, identity.user) : 0);
  const isNewlyPersistent = expirySeconds > 0 && known?.isPersistent !== true;
  if (isNewlyPersistent) return { kind: "lasting", bytes };
  if (will === null || isHarmless(state, will))
    return bytes === 0 ? null : { kind: "session", bytes, leavesNothing: true };
  // Check whether the will message would create a topic, which stays in memory after the client has gone.
  // Such a CONNECT may not use the memory that a nearly full node reserves for connections. Otherwise a
  // client could drain that reserve by reconnecting with a new will topic each time. Existing persistent
  // sessions are exempt.
  const leavesTopic = !known?.isPersistent && state.topics.byName(will.topic) === undefined;
  const more = bytes - freedBytes(state, known?.will ?? null);
  return more > 0 ? { kind: leavesTopic ? "lasting" : "session", bytes: more } : null;
}

/**
 * Returns the bytes that a will message counts against the memory limit. Its payload and properties are
 * counted twice, because a second copy exists while the state is written to disk.
 */
function chargedWillBytes(will: Will | null): number {
  return willCost(will) + willBytesOf(will);
}

/**
 * Returns the bytes of memory that are freed when a client reconnects and its previous will message is
 * published. That is the will's own memory, minus that of any topic or retained message that publishing it
 * creates.
 */
function freedBytes(state: State, will: Will | null): number {
  if (will === null) return 0;
  const left = new Needs();
  checkWrite(state, willPublishOf(will, 0, state.timeMs), left);
  return Math.max(0, chargedWillBytes(will) - (left.memory?.bytes ?? 0));
}

/**
 * Returns whether publishing a will message would add almost no memory. That is so if the message is short,
 * its topic already exists, and it is either not retained or replaces an existing retained message.
 */
function isHarmless({ topics, retained, timeMs }: State, will: Will): boolean {
  const topic = topics.byName(will.topic);
  if (topic === undefined || bodyBytes(will) > JITTER_BYTES) return false;
  return !will.retain || retained.has(topic.id, timeMs);
}

function checkSubscribe(state: State, command: SubscribeCommand, needs: Needs): void {
  const session = state.sessions.byNumber(command.session);
  if (session === undefined) return;
  needs.user = session.identity.user;
  const permissions = state.access.permissionsOf(session.identity, session.clientId);
  // Restrict the topic filters to what the user may read before estimating their memory. Even a filter as
  // short as `#` is stored with a copy of every permitted filter that it covers.
  const asked = command.subscriptions.map((options) => permissions.narrow(options));
  // Count memory only for new and changed subscriptions, because many clients repeat the same ones on every
  // connection. Changing a subscription's options takes memory too: the old options are kept until the
  // messages published before the change have been delivered.
  const added = asked.filter(({ filter, share }) => session.activeSubscription(filter, share) === undefined);
  const changed = asked.filter((options) => {
    const present = session.activeSubscription(options.filter, options.share);
    return present !== undefined && !areSameTerms(present, options);
  });
  const shares = added.filter(
    ({ filter, share }) => share !== "" && state.shares.find(share, filter) === undefined,
  );
  needs.grow(
    session.isPersistent ? "lasting" : "session",
    subscriptionsCost(added) + COSTS.share * shares.length,
  );
  const passBytes = session.isPersistent ? passCost({ subscriptions: asked }) : 0;
  const bytes = passBytes + subscriptionsCost(changed);
  if (added.length > 0 || bytes + session.passes.length * passBytes >= FEW_PASSES_BYTES)
    needs.grow("session", bytes);
  const { sessions, subscriptionsMax: max } = state;
  needs.demands.push({ pool: "subscriptions", more: added.length, used: sessions.subscriptions, max });
}
