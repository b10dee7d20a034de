/** The schema and conversion for the size of a member's history, and the forecast of how long it lasts. */

import * as z from "zod";
import type { HistoryView } from "../../../services/retention/control.ts";
import type { Json } from "./route.ts";

const figure = z.number();

export const historySchema = z
  .object({
    storedBytes: figure.describe("The size of all message files."),
    usedBytes: figure.describe("The disk space that the topics without a rule use."),
    limitBytes: figure.describe("The size at which their new messages begin to replace the oldest."),
    shortOfSpace: z
      .boolean()
      .describe("Whether too little free space keeps `limitBytes` below the size limit."),
    reachMs: figure.nullable().describe("The age of their oldest message, or null if there is none."),
    bytesPerDay: figure
      .nullable()
      .describe(
        "The disk space that their new messages take in a day, averaged over up to a day. Null just after startup.",
      ),
    fullInMs: figure
      .nullable()
      .describe("The time until they reach `limitBytes` at that rate, or null if they never do."),
    limitReachMs: figure
      .nullable()
      .describe("How far back they reach once they are full, or null if they never are."),
  })
  .meta({ id: "HistorySize", description: "How much history a member has, and how long its space lasts." });

export function historyJson({ isShortOfSpace, ...figures }: HistoryView): Json<typeof historySchema> {
  return { ...figures, shortOfSpace: isShortOfSpace };
}
