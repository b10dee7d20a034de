/** Parses the text of a Server-Sent Events stream (WHATWG HTML, 9.2.6), whatever its events contain. */
import { createParser, type EventSourceMessage, type ParseError } from "eventsource-parser";
import { JangadaError } from "../base/errors.ts";

/** The maximum length of an SSE event. It fits the largest possible payload with worst-case JSON escaping. */
const EVENT_LENGTH_MAX = 64 * 1024 * 1024;
/**
 * A special value of the SSE `retry:` field. A node sends it when it closes a stream on purpose, to test
 * whether the client is still alive. The client must then reconnect immediately.
 */
const RENEWAL_RETRY_MS = 250;

export interface EventHandlers {
  readonly onEvent: (event: EventSourceMessage) => void;
  /** Called for an id without data, which advances the point from which the client would resume. */
  readonly onId?: (id: string) => void;
  /** Called when the server is about to close the stream, and expects an immediate reconnect. */
  readonly onRenewal: () => void;
  readonly onComment?: (comment: string) => void;
}

/** Returns a function that parses the next chunk of text. It throws `bad_answer` if an event is too long. */
export function eventParser({ onEvent, onId, onRenewal, onComment }: EventHandlers): (text: string) => void {
  const common = {
    maxBufferSize: EVENT_LENGTH_MAX,
    onError: refuseEndless,
    onComment,
    onRetry(retryMs: number): void {
      if (retryMs === RENEWAL_RETRY_MS) onRenewal();
    },
  };
  if (onId === undefined) return createParser({ ...common, onEvent }).feed;
  // The library ignores an event without data. So every event gets an extra, empty `data` line before it is
  // parsed, and loses that line again here.
  const parser = createParser({
    ...common,
    onEvent(event) {
      if (event.data !== "") onEvent({ ...event, data: event.data.slice(0, -1) });
      else if (event.id !== undefined) onId(event.id);
    },
  });
  let previous = "\n";
  return (text) => {
    for (const [part] of text.matchAll(/[^\r\n]+|[\r\n]/g)) {
      const completesCrLf = previous === "\r" && part === "\n";
      if (!isLineEnd(part)) parser.feed(part);
      else if (!completesCrLf) parser.feed(isLineEnd(previous) ? "data:\n\n" : "\n");
      previous = part;
    }
  };
}

function isLineEnd(text: string): boolean {
  return text === "\n" || text === "\r";
}

function refuseEndless({ type }: ParseError): void {
  if (type === "max-buffer-size-exceeded") throw new JangadaError("bad_answer", "an event does not end");
}
