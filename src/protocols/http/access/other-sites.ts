/**
 * Limits what `--cors-origins '*'` gives to pages of any site. On an open node they would be administrators, so
 * they may only publish and read messages.
 */
import { JangadaError } from "../../../base/errors.ts";
import type { Cors } from "../request/origins.ts";
import type { RequestHead } from "../request/request-head.ts";

/** The `operationId`s of the routes for any site, besides the publish routes and those that require nothing. */
const FOR_ANY_SITE: ReadonlySet<string> = new Set([
  ...["topicStream", "stream", "postStream", "sharedStreams", "createTicket"],
  ...["history", "messages", "series", "seriesList", "listTopics", "showTopic", "topicTree"],
  ...["retained", "retainedPayload", "retainedMessages", "patchRetained", "transact"],
]);

const ONLY_MESSAGES =
  "this node has no users, so a page of another site may only publish and subscribe: name its origin in --cors-origins, in place of * or null";

/** Returns the error for a page that may not use a route of an open node, or else `undefined`. */
export function otherSiteError(
  cors: Cors,
  { headers }: RequestHead,
  operationId = "",
): JangadaError | undefined {
  const { origin } = headers;
  if (origin === undefined || FOR_ANY_SITE.has(operationId)) return undefined;
  // A page that is not allowed at all can neither write nor read a response.
  if (cors.takesCookies(headers) || cors.isForeignPage(headers)) return undefined;
  return new JangadaError("forbidden", ONLY_MESSAGES);
}
