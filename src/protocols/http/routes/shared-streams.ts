/** Opens the streams of a `POST /streams` request. Each succeeds or fails as it would in a request of its own. */
import type { ServerResponse } from "node:http";
import * as z from "zod";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { isAccessError } from "../access/requirement.ts";
import { checkStreamQuota, reserveStreamQuota, withStreamQuota } from "../access/stream-permissions.ts";
import { problemOfError } from "../problem.ts";
import { Query } from "../request/query.ts";
import { SharedResponse } from "../stream/shared-response.ts";
import { EVENT_STREAM_TYPE } from "../stream/stream-formats.ts";
import { streamHeaders } from "../stream/streams.ts";
import type { RouteContext } from "./route.ts";
import { openStream } from "./stream-opening.ts";

const ONE_CONNECTION = { connections: 1, subscriptions: 0 };
const PART_HEADERS = { accept: EVENT_STREAM_TYPE };

const part = z.strictObject({
  topics: z.array(z.string()).describe("The stream's topic filters."),
  query: z
    .string()
    .optional()
    .describe(
      "The other parameters of `GET /stream`, such as `retained=true&latest=1s`, except `event` and `format`.",
    ),
});

export const sharedBody = z
  .strictObject({ streams: z.array(part).min(1).max(limits.sharedStreamsMax) })
  .meta({ id: "SharedStreamsRequest" });

/** Resolves when the response has begun. Its streams follow, and one that has to wait delays no other. */
export async function openSharedStreams(
  context: RouteContext,
  response: ServerResponse,
  { streams }: z.output<typeof sharedBody>,
): Promise<void> {
  const { cors, gate, guard } = context;
  const shared = await guard.admit(response.req, (identity) =>
    withStreamQuota(gate, identity, ONE_CONNECTION, () => {
      const account = checkStreamQuota(gate, identity, ONE_CONNECTION);
      const output = context.streams.outputOf(response);
      if (output === null) return null;
      const opened = new SharedResponse(
        output,
        identity,
        streams.length,
        reserveStreamQuota(account, ONE_CONNECTION),
      );
      opened.open({
        ...streamHeaders({ mediaType: EVENT_STREAM_TYPE }, identity),
        ...cors.headersOf(response.req),
      });
      return opened;
    }),
  );
  if (shared !== null) void openParts(context, response, shared, streams);
}

/** Begins one stream in each of the user's turns, because each may have to list many retained messages. */
async function openParts(
  context: RouteContext,
  response: ServerResponse,
  shared: SharedResponse,
  streams: readonly z.output<typeof part>[],
): Promise<void> {
  for (const [index, asked] of streams.entries()) {
    if (shared.isOver) return;
    void openPart(context, response, shared, index, asked);
    await context.clock.scheduler.nextTurn({ user: shared.identity.user });
  }
}

async function openPart(
  context: RouteContext,
  response: ServerResponse,
  shared: SharedResponse,
  index: number,
  { topics, query = "" }: z.output<typeof part>,
): Promise<void> {
  const url = `/stream?${query}`;
  try {
    // A named or raw event could be mistaken for the event that separates the streams.
    const refused = new Query(url)
      .names()
      .find((name) => ["event", "format", "topic", "ticket", "list"].includes(name));
    if (refused !== undefined) throw invalid(`a stream of POST /streams cannot have ?${refused}=`);
    const empty = await openStream(context, {
      response,
      url,
      headers: PART_HEADERS,
      isSingle: false,
      entries: topics.map((topic) => ({ topic })),
      // The response's headers have been sent, so a warning can only be logged.
      warn: context.warnings.to({ req: response.req, setHeader: () => response }),
      connections: 0,
      output: () => (shared.isOver ? null : shared.part(index)),
    });
    if (empty !== undefined) shared.end(index, { status: empty.status });
  } catch (error) {
    if (!(error instanceof JangadaError))
      context.logger.error({ err: error }, "a stream could not be opened");
    const { code, status, headers, body } = problemOfError(error);
    if (isAccessError(error)) context.audit.refused(response.req, shared.identity, code);
    shared.end(index, { status, headers, body });
  }
}
