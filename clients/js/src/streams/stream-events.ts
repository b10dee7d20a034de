/** Converts the Server-Sent Events of one of a node's streams to items. */
import type { EventSourceMessage } from "eventsource-parser";
import { checkedRecord, type MessageRecord, objectIn } from "../messages/message.ts";
import type { EventHandlers } from "./event-parser.ts";
import type { Round, StreamItem } from "./stream-item.ts";

/**
 * Returns the handlers that pass one connection's items to `emit`. They throw `bad_answer` on a malformed event. The
 * events of a watch become one item for each `ready`, so a connection that is cut off leaves no partial change.
 */
export function itemHandlers(emit: (item: StreamItem) => void, isWatch = false): Required<EventHandlers> {
  const onEvent = (event: EventSourceMessage): void => {
    const item = itemOf(event);
    if (item !== undefined) emit(item);
  };
  return {
    // The node sends heartbeats as SSE comments. Each contains an event id, and confirms that all messages up
    // to that id have been sent, including retained ones. The empty comment at the start of a stream is not a
    // heartbeat.
    onComment: (upTo) => {
      if (upTo !== "") emit({ kind: "idle", upTo });
    },
    onRenewal: () => emit({ kind: "renewal" }),
    onEvent: isWatch ? roundCollector(emit) : onEvent,
    onId: (id) => {
      if (!isWatch) emit({ kind: "place", id });
    },
  };
}

/** Unknown events from a newer node are ignored, as `EventSource` does. */
function itemOf({ event = "message", id, data }: EventSourceMessage): StreamItem | undefined {
  if (event === "message") return { kind: "message", id, record: checkedRecord(objectIn(data)) };
  if (event === "deleted" || event === "end") return { kind: event };
  if (event !== "gap") return undefined;
  const { after, resumedAt, nothingLeft } = objectIn(data);
  const gap = {
    after: String(after),
    resumedAt: String(resumedAt),
    ...(nothingLeft === true && { nothingLeft }),
  };
  return { kind: "gap", id, gap };
}

function roundCollector(emit: (item: StreamItem) => void): (event: EventSourceMessage) => void {
  let isReset = false;
  let records: MessageRecord[] = [];
  let removed: string[] = [];
  return ({ event = "message", data }) => {
    if (event === "message") records.push(checkedRecord(objectIn(data)));
    else if (event === "removed") removed.push(String(objectIn(data)["topic"]));
    else if (event === "reset" || event === "ready") {
      if (event === "ready") {
        const { id, checksum, reached, lost } = objectIn(data) as Partial<Round>;
        emit({ kind: "round", id: String(id), isReset, records, removed, checksum, reached, lost });
      }
      isReset = event === "reset";
      records = [];
      removed = [];
    }
  };
}
