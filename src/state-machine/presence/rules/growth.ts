/**
 * Estimates the memory and disk space for the retained messages that report whether clients are online, so
 * that a node can reject a command that does not fit.
 */
import type { GrowthRules } from "../../feature.ts";
import { COSTS, newTopicCost, textCost } from "../../footprint.ts";
import { demandTopic } from "../../topics/rules/growth.ts";
import type { AnnounceClientsCommand, HoldPresenceCommand } from "../commands.ts";
import { announcedBytes, announcementCost, MESSAGE_COST, tokenCost } from "../costs.ts";
import { tokenOf } from "./presence-commands.ts";

export const HOLD_GROWTH: GrowthRules<HoldPresenceCommand> = {
  disk: () => "takes",
  check(state, { topic: name, info, autoCreate, actor }, needs) {
    const { presences, topics, retained, timeMs } = state;
    const topic = topics.byName(name);
    const isPresent = presences.byTopic(name) !== undefined;
    needs.grow("session", COSTS.holder + tokenCost(tokenOf(state, actor)));
    if (!isPresent) needs.grow("session", COSTS.presence + textCost(name));
    if (isPresent && retained.has(topic?.id ?? 0, timeMs)) return;
    needs.addWrite({ topic: name, autoCreate, messages: [], isBrokerInitiated: true });
    const quotedBytes = Buffer.byteLength(JSON.stringify([actor?.identity?.user, info]));
    needs.causedBytes += quotedBytes;
    // Reserve memory for the payload of the retained "online" message twice, because a second copy exists
    // while the state is written to disk. See `chargedBytesOf`.
    needs.grow("session", MESSAGE_COST + 2 * quotedBytes);
    if (topic !== undefined) return;
    // Count the memory of the new topic as permanent, because the topic remains after the client disconnects.
    // The topic of a retained will message is counted the same way.
    needs.grow("lasting", newTopicCost(name));
    if (autoCreate) demandTopic(state, name, needs);
  },
};

export const ANNOUNCE_GROWTH: GrowthRules<AnnounceClientsCommand> = {
  disk: ({ isOn }) => (isOn ? "takes" : "none"),
  check(state, { isOn }, needs) {
    if (!isOn || state.presences.announcesClients) return;
    for (const { clientId, identity, owner } of state.sessions.all()) {
      if (owner === null) continue;
      needs.grow("lasting", announcementCost(state, clientId, identity.user));
      needs.causedBytes += announcedBytes(clientId, identity.user);
    }
  },
};
