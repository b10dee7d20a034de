/** Reports the schemas that have recently refused a publish, whose publisher may not have been told. */
import { formatCount } from "../../../../common/format.ts";
import { publisherText } from "../../../base/texts/schemas.ts";
import { DEAD_TOPIC_OF_SCHEMAS } from "../../../base/topic-names/topic-name.ts";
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
