/** The stream as a whole. Besides the calendar, its state is in the first record, which the machine itself writes and loads. */

import { CORRECTIONS_SINCE, FIRST_BEHAVIOUR, TRANSACTIONS_SINCE } from "../../behaviour.js";
import { DONE } from "../../effects.js";
import { type Feature, isAdmin, NO_GROWTH } from "../../feature.js";
import type { CalendarView } from "../calendar.js";
import { ADOPT_CODEC, CORRECT_DATES_CODEC, GENESIS_CODEC, TICK_CODEC } from "../codec.js";
import type { StreamCommand } from "../commands.js";
import { applyAdopt, applyCorrectDates, applyGenesis } from "./stream-commands.js";

interface StreamQueries {
  readonly calendar: CalendarView;
}

export const STREAM = {
  commands: {
    genesis: {
      since: ({ through }) => (through === undefined ? FIRST_BEHAVIOUR : TRANSACTIONS_SINCE),
      codec: GENESIS_CODEC,
      right: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyGenesis,
    },
    tick: {
      since: () => FIRST_BEHAVIOUR,
      codec: TICK_CODEC,
      right: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => true,
      apply: () => DONE,
    },
    "adopt-behaviour": {
      // The leader proposes the first of these without that check, once every member can read it.
      since: () => FIRST_BEHAVIOUR + 1,
      codec: ADOPT_CODEC,
      right: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyAdopt,
    },
    "correct-dates": {
      since: () => CORRECTIONS_SINCE,
      codec: CORRECT_DATES_CODEC,
      right: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyCorrectDates,
    },
  },
  stored: ["calendar"],
  loader: ({ calendar }) => ({ take: (record) => calendar.take(record), finish: () => undefined }),
  memoryBytes: () => 0,
  queries: ({ calendar }): StreamQueries => ({ calendar }),
} satisfies Feature<StreamCommand, StreamQueries>;
