/**
 * Declares the request-reply feature. It has no state: the log only carries each reply from the responder's
 * process to the requester's.
 */
import type { Identity } from "../../../base/access/model.ts";
import type { CommandResult, EffectList } from "../../effects.ts";
import { type Feature, NO_GROWTH } from "../../feature.ts";
import { SAFE_ACCESS_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import type { Charged } from "../../topics/rules/charged-user.ts";
import { REPLY_CODEC } from "../codec.ts";
import type { ReplyCommand } from "../commands.ts";
import { writesAnything } from "../repliers.ts";

/** A reply does not name its MQTT client, so this id stands for it in grants with `%c`. */
const SOME_CLIENT = "client";

/**
 * Returns whether a client may still reply after the access rules have changed. The protocol server has checked
 * which request a worker holds, because that takes reading messages.
 */
export function mayStillReply(state: State, identity: Identity, topic: string): boolean {
  const { access, clusterVersion, hooks } = state;
  if (!access.permissionsOf(identity, "").mayReply(topic)) return false;
  return (
    clusterVersion < SAFE_ACCESS_SINCE ||
    writesAnything(access.permissionsOf(identity, SOME_CLIENT)) ||
    hooks.mayHoldJob.some((mayHold) => mayHold(state, identity))
  );
}

/**
 * Passes a reply on to the clients that are waiting for it, without storing it. The responder gets the same
 * kind of result as for any publish. An unstored reply has no stream position, so the result gives that of
 * the newest stored message.
 */
export function applyReply(
  state: State,
  command: ReplyCommand & Charged,
  effects: EffectList,
): CommandResult {
  const { topic, message, onBehalfOf, actor } = command;
  effects.replied(topic, message, onBehalfOf ?? actor?.identity?.user ?? "");
  const head = state.nextPosition - 1;
  return {
    kind: "published",
    topic,
    count: 1,
    firstPosition: head,
    lastPosition: head,
    firstOffset: 0,
    lastOffset: 0,
    timestampMs: state.timeMs,
    replayed: false,
  };
}

export const REQUESTS = {
  commands: {
    reply: {
      codec: REPLY_CODEC,
      isAuthorized: (state, identity, { topic }) => mayStillReply(state, identity, topic),
      growth: { ...NO_GROWTH, disk: () => "takes" },
      // Accept a reply even if it sat unread in a socket while this process was frozen. A late reply does no
      // harm, whereas a rejected QoS 0 reply would never be sent again.
      outlivesStall: () => true,
      outlivesDeadline: () => false,
      apply: applyReply,
    },
  },
  stored: [],
  loader: null,
  memoryBytes: () => 0,
} satisfies Feature<ReplyCommand>;
