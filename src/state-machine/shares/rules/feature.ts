import { limits } from "../../../base/limits/limits.js";
import type { Feature } from "../../feature.js";
import type { SharedGroups } from "../shared-groups.js";
import { SharedLoader } from "./load.js";

interface ShareQueries {
  readonly shares: Pick<SharedGroups, "size" | "byNumber" | "counts" | "cursors">;
}

const MORE_MEMBERS = "Start more members of the shares that lag.";

export const SHARES = {
  commands: {},
  stored: ["shares"],
  loader: (state) => new SharedLoader(state),
  memoryBytes: ({ shares }) => shares.memoryBytes,
  settle: ({ shares, head }, effects) => shares.settle(head, effects),
  queries: ({ shares }): ShareQueries => ({ shares }),
  metrics(metrics, view) {
    metrics.gauge("shares", "Shared subscriptions, by name and filter", () => view().shares.size);
    metrics.gauges(
      "shared_messages",
      "Messages that members of shares have not acknowledged, and that wait for a member with room",
      "state",
      () => {
        const { held, waiting } = view().shares.counts;
        return Object.entries({ held, waiting });
      },
    );
    metrics.totals(
      "shared_messages_dropped",
      "Messages of shares that no member got: no room was left; their session or the last subscription ended; QoS 0 and no member had room",
      "reason",
      () => {
        const { lost, ended, unheard } = view().shares.counts;
        return Object.entries({ no_room: lost, ended, unheard });
      },
    );
  },
  ceilings: ({ shares: { counts } }) => [
    ["unacknowledged messages of shares", counts.held, limits.sharedHeldInStateMax, MORE_MEMBERS],
    ["waiting messages of shares", counts.waiting, limits.sharedWaitingInStateMax, MORE_MEMBERS],
  ],
} satisfies Feature<never, ShareQueries>;
