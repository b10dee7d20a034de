/** Reports the schemas that have recently refused a publish, and the dead letters of refused publishes. */

import { formatCount } from "../../../../common/format.ts";
import { publisherText } from "../../../base/texts/schemas.ts";
import { DEAD_TOPIC_OF_SCHEMAS, REFUSED_QUEUE } from "../../../base/topic-names/topic-name.ts";
import type { Machine } from "../../../state-machine/machine.ts";
import type { StoredSchema } from "../../../state-machine/schemas/schemas.ts";
import type { OverviewProblem } from "../base/report.ts";
import { MINUTE_MS, problem } from "./problems.ts";

const RECENT_MS = 15 * MINUTE_MS;

/**
 * Yields a warning for each schema with a recent refusal on a topic that the viewer may read. The reason can quote
 * the field names of a payload, so other viewers get none. `nowMs` is a log time.
 */
export function* schemaProblems(
  schemas: Iterable<StoredSchema>,
  nowMs: number,
  mayRead: (topic: string) => boolean,
): Iterable<OverviewProblem> {
  for (const { filter, refused, lastRefusal: last } of schemas) {
    if (last === null || nowMs - last.atMs >= RECENT_MS || !mayRead(last.topic)) continue;
    yield problem("invalid_payloads", false, {
      subject: filter,
      topics: [last.topic],
      cause: `The schema for ${filter} has refused ${formatCount(refused, "message")} since it was set. The last (${publisherText(last)}) failed because ${last.reason}.`,
      remedy: `Correct the publisher, or change the schema. Messages whose publisher cannot be told are kept in \`${DEAD_TOPIC_OF_SCHEMAS}\`.`,
    });
  }
}

/** Yields a warning while refused publishes wait as dead letters, because their publishers know nothing of that. */
export function* refusedLetterProblems({
  topics,
  refusals,
}: Pick<Machine, "topics" | "refusals">): Iterable<OverviewProblem> {
  if ((topics.byName(DEAD_TOPIC_OF_SCHEMAS)?.newestPosition ?? 0) <= refusals.letters.floor) return;
  const command = (verb: string): string => `\`jangada consumer ${verb} '${REFUSED_QUEUE}'\``;
  const loss = refusals.isFull
    ? ` They fill the space for backlogs, so ${formatCount(refusals.dropped, "message")} of the clients that send the most got no letter.`
    : "";
  yield problem("refused_publishes", refusals.isFull, {
    subject: REFUSED_QUEUE,
    cause: `Some publishes could not be stored, and are dead letters because their publishers could not be told.${loss}`,
    remedy: `See why with ${command("dead")}. Remove the cause and run ${command("redrive")}, or discard them.`,
  });
}
