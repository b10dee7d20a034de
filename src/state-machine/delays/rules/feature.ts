/** Delayed publishes, and schedules, which are those that repeat. */
import { DELAYS_SINCE } from "../../behaviour.js";
import { type Feature, isAdmin, NO_GROWTH } from "../../feature.js";
import { isOfSession } from "../../topics/rules/publish.js";
import { CANCEL_DELAY_CODEC, DELAY_CODEC, RECUR_CODEC } from "../codec.js";
import type { DelayingCommand } from "../commands.js";
import { applyCancelDelay, applyDelay, behaviourOfDelay, publishDue } from "./delay-commands.js";
import { DELAY_GROWTH, RECUR_GROWTH } from "./growth.js";
import { applyRecur, behaviourOfRecur, holdsDelays } from "./recur.js";

export const DELAYS = {
  commands: {
    delay: {
      since: behaviourOfDelay,
      codec: DELAY_CODEC,
      right: ({ access }, login, { topic, clientId }) =>
        access.rightsOf(login, clientId).mayWrite(topic, clientId),
      growth: DELAY_GROWTH,
      outlivesStall: isOfSession,
      withDelays: (command, changed) => changed(command),
      outlivesDeadline: () => false,
      apply: applyDelay,
    },
    "cancel-delay": {
      since: () => DELAYS_SINCE,
      codec: CANCEL_DELAY_CODEC,
      right: ({ access }, login, { topic }) => access.rightsOf(login, "").mayWrite(topic),
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyCancelDelay,
    },
    recur: {
      since: behaviourOfRecur,
      codec: RECUR_CODEC,
      right: isAdmin,
      growth: RECUR_GROWTH,
      outlivesDeadline: () => false,
      apply: (state, command, effects) =>
        effects.lacksRoom ? { kind: "failed", code: "disk_full" } : applyRecur(state, command, effects),
    },
  },
  stored: ["delays"],
  loader: ({ delays }) => ({ take: (record) => delays.take(record), finish: () => delays.loaded() }),
  memoryBytes: ({ delays }) => delays.memoryBytes,
  outsideBytes: ({ delays }) => delays.outsideBytes,
  nextDueMs: (state) => (holdsDelays(state) ? 0 : state.delays.nextDueMs()),
  dueNeedsRoom: true,
  expire: null,
  runDue(state, effects) {
    if (!holdsDelays(state)) publishDue(state, effects);
  },
  settle: null,
} satisfies Feature<DelayingCommand>;
