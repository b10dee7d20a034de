import { limits } from "../../../base/limits/limits.ts";
import { checkLetter } from "../../dead-letters/rules/publish-letter.ts";
import { type Feature, FREES_DISK, isAdmin, NO_GROWTH } from "../../feature.ts";
import { COSTS, textCost } from "../../footprint.ts";
import { STORED_GROUPS_SINCE } from "../../replay-rules.ts";
import {
  BURY_GROUP_CODEC,
  DELETE_GROUP_CODEC,
  FILL_GROUP_CODEC,
  FILL_LETTERS_CODEC,
  PUT_GROUP_CODEC,
  SET_SHARE_CODEC,
  STEER_GROUP_CODEC,
} from "../codec.ts";
import type { ShareCommand, ShareSettings } from "../commands.ts";
import type { SharedGroupView } from "../group-view.ts";
import { shareSettingsCost } from "../share-settings.ts";
import type { SharedGroups } from "../shared-groups.ts";
import {
  applyBuryGroup,
  applyDeleteGroup,
  applyFillGroup,
  applyFillLetters,
  applyPutGroup,
  applySteerGroup,
  forgetGroupLetters,
  runGroupTimers,
  sinceOfPutGroup,
  withGroup,
} from "./group-commands.ts";
import { SharedLoader } from "./load.ts";
import { applySetShare } from "./set-share.ts";

interface SharedSubscriptionQueries {
  readonly shares: Pick<SharedGroups, "size" | "counts" | "cursors" | "window" | "memoryBytes"> & {
    readonly byNumber: ReadonlyMap<number, SharedGroupView>;
    find(share: string, filter: string): SharedGroupView | undefined;
    readonly settings: { readonly byName: ReadonlyMap<string, ShareSettings> };
  };
}

const MORE_MEMBERS = "Add subscribers to the shared subscriptions that lag.";

/** What the commands of operators and of the leader have in common. */
const OF_GROUPS = { since: () => STORED_GROUPS_SINCE, isAuthorized: isAdmin, outlivesDeadline: () => false };

export const SHARED_SUBSCRIPTIONS = {
  commands: {
    "set-share": {
      codec: SET_SHARE_CODEC,
      isAuthorized: isAdmin,
      growth: {
        disk: ({ order }) => (order === "none" ? "none" : "takes"),
        check({ shares }, { name, order }, needs) {
          if (order !== "none") needs.grow("passing", shareSettingsCost(name) + shares.bytesToOrder(name));
        },
      },
      outlivesDeadline: () => false,
      apply: applySetShare,
    },
    "put-group": {
      ...OF_GROUPS,
      since: sinceOfPutGroup,
      codec: PUT_GROUP_CODEC,
      growth: {
        // A seek is how an operator gives up a backlog, so it must work on a full disk.
        disk: () => "none",
        check({ shares }, { share, filter, workers }, needs) {
          const group = shares.find(share, filter);
          if (group === undefined) needs.grow("lasting", COSTS.share + textCost(share + filter));
          if (workers?.length)
            needs.grow(
              "passing",
              workers.reduce((bytes, name) => bytes + COSTS.sharedNote + textCost(name), 0),
            );
        },
      },
      apply: applyPutGroup,
    },
    "delete-group": {
      ...OF_GROUPS,
      codec: DELETE_GROUP_CODEC,
      growth: FREES_DISK,
      apply: withGroup(applyDeleteGroup),
    },
    "fill-group": {
      ...OF_GROUPS,
      codec: FILL_GROUP_CODEC,
      growth: NO_GROWTH,
      apply: withGroup(applyFillGroup),
    },
    "fill-group-letters": {
      ...OF_GROUPS,
      codec: FILL_LETTERS_CODEC,
      growth: NO_GROWTH,
      apply: withGroup(applyFillLetters),
    },
    "bury-group": {
      ...OF_GROUPS,
      codec: BURY_GROUP_CODEC,
      growth: {
        disk: () => "takes",
        check(state, { group, letter }, needs) {
          const topic = state.shares.byNumber.get(group)?.deadTopic;
          if (topic !== undefined && letter !== null) checkLetter(state, topic, letter, needs);
        },
      },
      apply: withGroup(applyBuryGroup),
    },
    "steer-group": {
      ...OF_GROUPS,
      codec: STEER_GROUP_CODEC,
      growth: NO_GROWTH,
      apply: withGroup(applySteerGroup),
    },
  },
  stored: ["shares"],
  loader: (state) => new SharedLoader(state),
  memoryBytes: ({ shares }) => shares.memoryBytes,
  nextDueMs: ({ shares }) => shares.nextDueMs(),
  runDue: runGroupTimers,
  settle: ({ shares, head }, effects) => shares.settle(head, effects),
  onMessage: {
    appended: ({ shares }, message, effects) => shares.assign(message, effects),
    // The other groups pass a message with QoS 0 on or drop it, but never queue it.
    needsSync: ({ shares }, { topic }) => shares.collectsQos0(topic),
    mayStartTimer: () => false,
  },
  hooks: {
    prepareDeletion(state, name) {
      forgetGroupLetters(state, name);
      return true;
    },
    topicRemoving: ({ shares }, { ref }, isDeleted) => shares.topicRemoving(ref, isDeleted),
    backlogs: ({ shares }) => Iterator.from(shares.cursors()).filter(({ hasQos0 }) => hasQos0),
    accessChanged: ({ shares }) => shares.accessChanged(),
  },
  queries: ({ shares }): SharedSubscriptionQueries => ({ shares }),
  metrics(metrics, view) {
    metrics.gauge(
      "shares",
      "Shared subscriptions (shares), counting each pair of share name and filter once",
      () => view().shares.size,
    );
    metrics.gauges(
      "shared_messages",
      "Messages of shared subscriptions that are unacknowledged (held) or not yet assigned to a subscriber (waiting)",
      "state",
      () => {
        const { counts, byNumber } = view().shares;
        let waiting = 0;
        for (const group of byNumber.values()) waiting += group.waiting;
        return Object.entries({ held: counts.held, waiting });
      },
    );
    metrics.totals(
      "shared_messages_dropped",
      "Messages of shared subscriptions dropped because the backlog was full (no_room), their session or the last subscription ended (ended), no subscriber was available at QoS 0 (unheard), or a seek passed them (skipped)",
      "reason",
      () => {
        const { lost, ended, unheard, skipped } = view().shares.counts;
        return Object.entries({ no_room: lost, ended, unheard, skipped });
      },
    );
  },
  ceilings: ({ shares: { counts } }) => [
    ["unacknowledged messages of shares", counts.held, limits.sharedHeldInStateMax, MORE_MEMBERS],
    ["waiting messages of shares", counts.waiting, limits.sharedWaitingInStateMax, MORE_MEMBERS],
  ],
} satisfies Feature<ShareCommand, SharedSubscriptionQueries>;
