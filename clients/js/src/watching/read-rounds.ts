/** Reads the rounds of a watch from the nodes into its copy. */
import { shaped } from "../base/shape.ts";
import { checkedRecord, type MessageRecord } from "../messages/message.ts";
import { askAt } from "../requests/ask.ts";
import { follow } from "../streams/follow.ts";
import { withFilters } from "../streams/read-stream.ts";
import { type StreamParameters, streamQuery } from "../streams/stream-options.ts";
import type { StreamTarget } from "../subscribing/stream-target.ts";
import type * as Wire from "../wire.ts";
import type { Questions } from "./questions.ts";
import type { RetainedCopy } from "./retained-copy.ts";
import type { FeedListener } from "./shared-watch.ts";

export interface Reading {
  readonly copy: RetainedCopy;
  readonly more: StreamParameters;
  readonly questions: Questions;
}

/**
 * Reads until `signal` is aborted. A connection counts as open only once its values have arrived.
 *
 * A node sends no round for a write that changes nothing. So a question opens a new connection, which resumes and
 * whose first round has the answer.
 */
export async function readRounds(
  { copy, more, questions }: Reading,
  target: StreamTarget,
  listener: FeedListener,
  signal: AbortSignal,
  beforeConnecting?: (node: URL) => Promise<void>,
): Promise<void> {
  const { nodes, filters, credentials } = target;
  let connection = new AbortController();
  let opened: Parameters<FeedListener["onState"]>[0] | undefined;
  let isOpen = false;
  let reach: string | undefined;
  /** The listed values. They count only once the stream that resumes after them has confirmed them. */
  let listed: readonly MessageRecord[] = [];
  /** A list is tried once, because on a busy cluster each may be outdated before the stream resumes. */
  let mayList = !more.replaceInfo;
  const onConnection: FeedListener["onState"] = (state) => {
    target.noteState(state);
    opened = state.state === "open" ? state : undefined;
    if (opened !== undefined) return;
    // A node without a leader cannot answer a question, but can still serve the watch.
    [isOpen, reach] = [false, undefined];
    listener.onState(state);
  };
  const disconnect = (): void => connection.abort();
  const stopListening = questions.listen((id) => {
    if (!isOpen) return;
    [isOpen, reach] = [false, id];
    disconnect();
  });
  signal.addEventListener("abort", disconnect);
  try {
    while (!signal.aborted) {
      connection = new AbortController();
      const request = {
        ...{ filters, credentials, retained: false, signal: connection.signal },
        get more(): StreamParameters {
          return { ...more, reach, preferList: mayList && copy.id === undefined };
        },
      };
      const from = listed.at(-1)?.id ?? copy.id;
      const start = from === undefined ? "live" : { after: from };
      for await (const item of follow(nodes, request, start, onConnection, beforeConnecting)) {
        if (connection.signal.aborted) break;
        if (item.kind === "idle") listener.onIdle?.();
        if (item.kind === "end") [listed, mayList] = [await listValues(target, more, signal), false];
        if (item.kind !== "round") continue;
        const isListed = listed.length > 0 && !item.isReset;
        const round = isListed ? { ...item, isReset: true, records: [...listed, ...item.records] } : item;
        const after = copy.id;
        [listed, reach] = [[], undefined];
        isOpen = copy.apply(round);
        mayList = isOpen || !isListed;
        if (!isOpen) break;
        listener.onRound?.(round, after);
        if (opened !== undefined) listener.onState(opened);
        opened = undefined;
      }
    }
  } finally {
    signal.removeEventListener("abort", disconnect);
    stopListening();
  }
}

/** Fetches the values, oldest first, in compressed pages. The stream sends the rest if a request fails. */
async function listValues(
  { nodes, filters, credentials }: StreamTarget,
  { where, publisher, presenceUser, waitForAccess }: StreamParameters,
  signal: AbortSignal,
): Promise<readonly MessageRecord[]> {
  const common = {
    ...streamQuery({ watch: true, where, publisher, presenceUser, waitForAccess }, false),
    list: true,
  };
  const headers = { accept: "application/json" };
  let records: readonly MessageRecord[] = [];
  try {
    let resume: string | undefined;
    do {
      const request = withFilters(filters, { query: { ...common, resume }, headers, credentials, signal });
      const page = shaped<Wire.RetainedPage>(await askAt(nodes.current, request), {
        messages: "array",
        next: "any",
      });
      records = records.concat(page.messages.map(checkedRecord));
      resume = page.next ?? undefined;
    } while (resume !== undefined);
  } catch {
    // The stream reports any error that is not particular to the list.
  }
  return records;
}
