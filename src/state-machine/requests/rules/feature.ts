/** Replies to requests. They have no state: the log only carries them from the responder's process to the caller's. */
import { REQUESTS_SINCE } from "../../behaviour.js";
import { type CommandResult, type EffectList, UPGRADE_PENDING } from "../../effects.js";
import { type Feature, NO_GROWTH } from "../../feature.js";
import type { State } from "../../state.js";
import type { Charged } from "../../topics/rules/charged-user.js";
import { REPLY_CODEC } from "../codec.js";
import type { ReplyCommand } from "../commands.js";

/** A responder expects the result of a publish. A reply has no position of its own, so it gets that of the newest message. */
export function applyReply(
  state: State,
  command: ReplyCommand & Charged,
  effects: EffectList,
): CommandResult {
  if (state.behaviour < REQUESTS_SINCE) return UPGRADE_PENDING;
  const { topic, message, onBehalfOf, actor } = command;
  effects.replied(topic, message, onBehalfOf ?? actor?.login?.user ?? "");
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
      since: () => REQUESTS_SINCE,
      codec: REPLY_CODEC,
      // Only a reader of the request knows the topic, so it takes the place of a grant.
      right: () => true,
      growth: { ...NO_GROWTH, disk: () => "takes" },
      // A late reply undoes nothing, and one of QoS 0 would not come again.
      outlivesStall: () => true,
      outlivesDeadline: () => false,
      apply: applyReply,
    },
  },
  stored: [],
  loader: null,
  memoryBytes: () => 0,
} satisfies Feature<ReplyCommand>;
