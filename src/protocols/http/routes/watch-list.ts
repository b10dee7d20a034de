/**
 * Sends a watch's first values as a list, which can be compressed although a stream cannot. The list is sorted by
 * position, so the client resumes the watch after its last value, and the checksum then shows whether it has them all.
 */
import type { FastifyReply } from "fastify";
import { invalid } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { visibleValues } from "../../../services/watches/watch-scope.ts";
import { copyMessage, type StoredMessage } from "../../../state-machine/message.ts";
import { identityOf } from "../context.ts";
import { Query } from "../request/query.ts";
import { jsonBytesOf } from "../response-text.ts";
import { subjectOf } from "../stream/stream-plan.ts";
import { watchScopeOf } from "../stream/watch-plan.ts";
import { JSON_TYPE, pageText } from "./history-page.ts";
import type { RouteContext } from "./route.ts";
import { permitted, planOf, type StreamCall } from "./stream-opening.ts";

type ListCall = Omit<StreamCall, "headers" | "connections" | "output">;

/** Returns the page of values after `?resume=`, or the first one. */
export async function listValues(
  context: RouteContext,
  reply: FastifyReply,
  call: ListCall,
): Promise<string | Buffer> {
  const { broker, guard, responseBudget } = context;
  const { response, url } = call;
  const filters = call.entries?.map(({ topic }) => topic);
  const plan = await planOf(context, { ...call, headers: {} }, subjectOf(url, call.isSingle, filters));
  if (plan.watch === null) throw invalid("?list= lists current values, so it needs ?watch=true");
  const after = plan.watch.after ?? 0;
  const idOf = ({ position }: StoredMessage): string => broker.eventId(position);
  const page = (): Promise<string | Buffer> =>
    guard.admit(response.req, (identity) => {
      const values = visibleValues(broker, watchScopeOf(context, plan, permitted(context, identity, plan)));
      const newer = values.filter(({ position }) => position > after);
      const messages = firstPage(newer);
      const last = messages.length < newer.length ? messages.at(-1) : undefined;
      return pageText(context, reply, JSON_TYPE, {
        messages,
        withPublisher: plan.format.withPublisher,
        withPresenceUser: new Query(url).flag("presenceUser"),
        next: last === undefined ? null : idOf(last),
        nextAfter: idOf,
        // A ticket must not appear in a header, so there can be no link.
        linkTo: null,
        gap: null,
      });
    });
  const { user } = await identityOf(context, response.req);
  return context.watchLists.run(user, response, () =>
    responseBudget.make(response, limits.historyBytesMax, page),
  );
}

function firstPage(values: readonly StoredMessage[]): readonly StoredMessage[] {
  const page: StoredMessage[] = [];
  let bytes = 0;
  for (const value of values) {
    // A retained message would otherwise copy its payload on each access.
    const message = copyMessage(value);
    bytes += jsonBytesOf(1, message.payload.length);
    if (bytes > limits.historyBytesMax && page.length > 0) break;
    page.push(message);
  }
  return page;
}
