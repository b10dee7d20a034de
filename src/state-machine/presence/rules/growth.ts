/** What a hold on a presence, and the announcements of clients, will store. */
import { clientTopicOf } from "../../../topic-names/topic-name.js";
import type { GrowthRules } from "../../feature.js";
import { COSTS, newTopicCost, textCost } from "../../footprint.js";
import type { State } from "../../state.js";
import { demandTopic } from "../../topics/rules/growth.js";
import type { AnnounceClientsCommand, HoldPresenceCommand } from "../commands.js";

/** A retained message of the machine with its place in the tree of names, apart from the texts that it quotes. */
const MESSAGE_COST = COSTS.retained + COSTS.leaf + COSTS.branch + 200;

export const HOLD_GROWTH: GrowthRules<HoldPresenceCommand> = {
  disk: () => "takes",
  check(state, { topic: name, info, autoCreate, actor }, needs) {
    const { presences, topics, retained, timeMs } = state;
    const topic = topics.byName(name);
    const isPresent = presences.byTopic(name) !== undefined;
    needs.grow("session", COSTS.holder + (isPresent ? 0 : COSTS.presence + textCost(name)));
    if (isPresent && retained.has(topic?.id ?? 0, timeMs)) return;
    needs.writes.push({ topic: name, autoCreate, messages: [], isOwed: true });
    const quotedBytes = Buffer.byteLength(JSON.stringify([actor?.login?.user, info]));
    needs.causedBytes += quotedBytes;
    // A large body counts twice; see `chargedBytesOf`.
    needs.grow("session", MESSAGE_COST + 2 * quotedBytes);
    if (topic !== undefined) return;
    // As a retained will: the topic outlasts the connection.
    needs.grow("lasting", newTopicCost(name));
    if (autoCreate) demandTopic(state, name, needs);
  },
};

export const ANNOUNCE_GROWTH: GrowthRules<AnnounceClientsCommand> = {
  disk: ({ isOn }) => (isOn ? "takes" : "none"),
  check(state, { isOn }, needs) {
    if (!isOn || state.presences.announcesClients) return;
    for (const { clientId, login, owner } of state.sessions.all()) {
      if (owner === null) continue;
      needs.grow("lasting", announcementCost(state, clientId, login.user));
      needs.causedBytes += announcedBytes(clientId, login.user);
    }
  },
};

/** 0 if the message only takes the place of an earlier one. */
export function announcementCost({ topics, retained }: State, clientId: string, user: string): number {
  const name = clientTopicOf(clientId);
  const topic = topics.byName(name);
  if (topic !== undefined && retained.bytesOf(topic.id) > 0) return 0;
  return (topic === undefined ? newTopicCost(name) : 0) + MESSAGE_COST + announcedBytes(clientId, user);
}

function announcedBytes(clientId: string, user: string): number {
  return 100 + Buffer.byteLength(JSON.stringify([clientId, user]));
}
