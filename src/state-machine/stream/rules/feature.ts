/**
 * Registers the commands that change cluster-wide values: the replicated clock, the cluster version and the
 * suffix of event ids. `Machine` saves those values to disk, so this feature saves only the history of clock
 * corrections and outages, and where the recording of dropped messages began.
 */

import { DONE } from "../../effects.js";
import { type Feature, isAdmin, NO_GROWTH } from "../../feature.js";
import type { CalendarView } from "../calendar.js";
import {
  ADOPT_CODEC,
  CORRECT_DATES_CODEC,
  COUNT_DOWNTIME_CODEC,
  GENESIS_CODEC,
  TICK_CODEC,
} from "../codec.js";
import type { StreamCommand } from "../commands.js";
import type { MissedDowntime } from "../missed-downtime.js";
import type { RecordingStart } from "../recording-start.js";
import { applyCountDowntime } from "./count-downtime.js";
import { applyAdopt, applyCorrectDates, applyGenesis } from "./stream-commands.js";

interface StreamQueries {
  readonly calendar: CalendarView;
  readonly missedDowntime: Pick<MissedDowntime, "current" | "expiryOf" | "lastStopMs">;
  readonly recordingStart: Readonly<
    Pick<RecordingStart, "drops" | "clientEvents" | "unconfirmed" | "endedSharesOf">
  >;
}

export const STREAM = {
  commands: {
    genesis: {
      codec: GENESIS_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: ({ afterCrash }) => afterCrash === true,
      apply: applyGenesis,
    },
    tick: {
      codec: TICK_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => true,
      apply: () => DONE,
    },
    "adopt-behaviour": {
      codec: ADOPT_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyAdopt,
    },
    "correct-dates": {
      codec: CORRECT_DATES_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyCorrectDates,
    },
    "count-downtime": {
      codec: COUNT_DOWNTIME_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyCountDowntime,
    },
  },
  stored: ["calendar", "missedDowntime", "recordingStart"],
  loader: ({ calendar, missedDowntime, recordingStart }) => ({
    take: (record) => calendar.take(record) || missedDowntime.take(record) || recordingStart.take(record),
    finish: () => undefined,
  }),
  memoryBytes: () => 0,
  queries: ({ calendar, missedDowntime, recordingStart }): StreamQueries => ({
    calendar,
    missedDowntime,
    recordingStart,
  }),
} satisfies Feature<StreamCommand, StreamQueries>;
