/**
 * Registers the commands that change cluster-wide values: the replicated clock, the cluster version and the
 * suffix of event ids. `Machine` saves those values to disk, so this feature saves only the history of clock
 * corrections and outages, and where the recording of dropped messages began.
 */

import { DONE } from "../../effects.ts";
import { type Feature, isAdmin, NO_GROWTH } from "../../feature.ts";
import type { CalendarView } from "../calendar.ts";
import {
  ADOPT_CODEC,
  CORRECT_DATES_CODEC,
  COUNT_DOWNTIME_CODEC,
  GENESIS_CODEC,
  TICK_CODEC,
} from "../codec.ts";
import type { StreamCommand } from "../commands.ts";
import type { MissedDowntime } from "../missed-downtime.ts";
import type { RecordingStart } from "../recording-start.ts";
import { applyCountDowntime } from "./count-downtime.ts";
import { applyAdopt, applyCorrectDates, applyGenesis } from "./stream-commands.ts";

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
