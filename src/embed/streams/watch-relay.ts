/**
 * Passes a node's watch on to one SSE client, only as fast as that client reads. The events have no ids, because
 * every connection begins with all values.
 */
import { TopicMessage } from "jangada";
import { eventText, hasSecretRecord, parseRecord, publicRecords } from "./events.ts";
import { checkWatch } from "./options.ts";
import { keepForwarding } from "./reconnect.ts";
import { RENEWAL, type RelayParts } from "./relay.ts";
import { acceptHeader, eventsIn, fitsUrl, STREAM_FETCH, wholeEvents } from "./upstream.ts";

type Parts = Omit<RelayParts, "client" | "ids" | "order">;

const RECORD = "data: ";
/** A node's `ready` has an event id, which a browser must not get unsigned. */
const READY = eventText("ready", "{}");

/** Throws if the broker rejects the watch. */
export async function relayWatch(parts: Parts): Promise<void> {
  const { filters, onAway, options, outlet, raw, reconnects, signal } = parts;
  raw.checkSchema(options.schema);
  raw.checkPresence(options);
  checkWatch(options);
  if (filters.length === 0 && options.presence === undefined) {
    outlet.write(eventText("reset", "{}") + READY);
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
    return;
  }
  const topics = filters.map(({ topic }) => topic);
  const accept = acceptHeader(reconnects);
  const query = raw.queryOf(options, false);
  const request = fitsUrl(topics)
    ? { method: "GET" as const, headers: { accept }, query: { ...query, topic: topics } }
    : {
        method: "POST" as const,
        headers: { accept, "content-type": "application/json" },
        query,
        body: JSON.stringify({ topics }),
      };
  let goesOn = true;
  await keepForwarding({
    open: (onRetry) => raw.open({ ...request, signal, onRetry, fetch: STREAM_FETCH }),
    async forward(stream) {
      for await (const text of wholeEvents(stream.chunks)) {
        goesOn = await forward(parts, text);
        if (!goesOn) return;
      }
    },
    isOver: () => !goesOn,
    flush: () => outlet.write(""),
    onAway,
    signal,
  });
}

/** Writes whole events. Returns false if the node ends the stream to test whether the client reconnects. */
async function forward(parts: Parts, text: string): Promise<boolean> {
  const { options, outlet } = parts;
  let unsent = "";
  let goesOn = true;
  for (const event of eventsIn(text)) {
    if (event.startsWith(RENEWAL)) goesOn = false;
    else if (event.startsWith("event: ready")) unsent += READY;
    else if (/^event: (?:reset|removed)\n/.test(event)) unsent += `${event}\n\n`;
    else if (event.startsWith(RECORD) && !hasSecretRecord(event)) {
      const removal = options.schema && (await removalIfInvalid(parts, event.slice(RECORD.length)));
      unsent += removal ?? `${publicRecords(event, options.publisher)}\n\n`;
    }
  }
  outlet.write(goesOn ? unsent : `${unsent}${RENEWAL}\n`);
  await outlet.waitForDrain();
  return goesOn;
}

/** Returns the event that removes a topic whose value does not fit the schema, so that no older value stays. */
async function removalIfInvalid(
  { note, options, raw, signal }: Parts,
  record: string,
): Promise<string | undefined> {
  const message = new TopicMessage(parseRecord(record), true);
  const { topic } = message;
  try {
    await raw.checked(message, { schema: options.schema, signal });
    return undefined;
  } catch (err) {
    signal.throwIfAborted();
    note("warn", { err, topic }, "a stream leaves out a message that does not fit its schema");
    return Buffer.from(eventText("removed", JSON.stringify({ topic }))).toString("latin1");
  }
}
