/** Tests that `FilterCursor` gives the filters that are worked out from all of a session's subscriptions. */
import { expect, test } from "vitest";
import { seededRandom } from "../../../../load/lib/support.ts";
import { FilterCursor } from "../../../../src/protocols/mqtt/delivery/filter-cursor.ts";
import {
  filtersAbove,
  NO_FILTERS,
  pendingRanges,
  type SubscriptionRange,
} from "../../../../src/protocols/mqtt/delivery/subscription-ranges.ts";
import { FilterSet } from "../../../../src/topics/filter-set.ts";
import { sample } from "../../../support/effort.ts";
import { standing } from "./support/session.ts";

test.each(Array.from({ length: sample(8, 200) }, (_, seed) => seed + 1))(
  "the timeline has the right filters at every position (seed %i)",
  (seed) => {
    const random = seededRandom(seed);
    const below = (count: number): number => Math.floor(random() * count);
    let all: SubscriptionRange[] = [];
    let [head, after, sentThrough] = [0, 0, 0];
    const source = {
      subscriptionRanges: () => pendingRanges(all, sentThrough),
      rangesOf: (name: string) =>
        pendingRanges(
          all.filter(({ filter }) => filter === name),
          sentThrough,
        ),
    };
    let cursor = new FilterCursor(source, 7, NO_FILTERS, 0);
    for (let step = 0; step < 200; step += 1) {
      const name = `t/${below(seed % 2 === 0 ? 3 : 70)}`;
      head += below(2);
      all = all
        .map((it) => (it.filter === name ? { ...it, until: Math.min(it.until, head) } : it))
        .filter(({ since, until }) => since < until);
      if (random() < 0.75) all.push(standing(name, random() < 0.5 ? 0 : 1, { since: head }));
      cursor.changed(name);
      if (random() < 0.03) {
        // The client reconnects, and may have been sent messages that it has not acknowledged.
        cursor = new FilterCursor(source, 7, filtersAbove(all, head, 7), head);
        sentThrough = Math.max(sentThrough, after + below(head - after + 1));
      }
      after = Math.min(head, after + (random() < 0.1 ? below(12) : 0));
      const timeline = cursor.timelineFrom(after);
      let filters = NO_FILTERS;
      let change = { at: timeline.after, filters: timeline.filters, following: () => timeline.changes[0] } as
        | (typeof timeline.changes)[number]
        | undefined;
      for (let position = after; position <= head; position += 1) {
        if (change?.at === position) [filters, change] = [change.filters, change.following?.()];
        expect(new FilterSet(filters.asked).key).toBe(
          filtersAbove(source.subscriptionRanges(), position, 7).key,
        );
      }
      after = timeline.after;
    }
  },
);
