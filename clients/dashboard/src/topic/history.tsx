/** The message list of a topic or filter, newest first, with buttons that load older and newer messages. */
import type { VNode } from "preact";
import { useCallback, useEffect, useMemo, useState } from "preact/hooks";
import { formatBytes, formatNumber } from "../../../../common/format.ts";
import { Name } from "../name.tsx";
import type { PayloadForm } from "../payload.ts";
import { hashOf, type Route } from "../route.ts";
import { messageOf, usePolled } from "../use-polled.ts";
import { Changes } from "./changes.tsx";
import { type Line, MessageList, type MessageListState } from "./feed.ts";
import { Moment, Payload } from "./message.tsx";
import type { Stored } from "./pages.ts";
import { hasTrimmed, inTurn, POLL_INTERVAL_MS, pagesOf } from "./requests.ts";
import { RetentionLink, RetentionNote } from "./retention-note.tsx";
import { bytesOf, clearsRetained, lineOf } from "./stored.ts";
import { summariesOf } from "./summaries.ts";

type Turning = "older" | "newer" | "moreRetained";

export interface Followed {
  /**
   * The messages to display, and whether older or newer ones can be loaded. It is `null` until the first
   * response arrives.
   */
  readonly state: MessageListState | null;
  readonly failure: string | null;
  readonly turnPage: (way: Turning) => Promise<void>;
}

interface Following {
  readonly topic: string;
  readonly from: string;
  readonly isPaused: boolean;
  readonly withPublisher: boolean;
  /** The event id of the topic's newest message, or `null` if it has none. Omitted for a filter. */
  readonly newestId?: string | null;
  readonly messageBytes?: number;
}

/**
 * Polls the messages of a topic or filter. Changes to `topic` and `from` after the first render are ignored.
 */
export function useMessageList(following: Following): Followed {
  const { topic, from, isPaused, withPublisher, newestId, messageBytes } = following;
  const [feed] = useState(() => new MessageList(pagesOf(topic, withPublisher), from, messageBytes));
  const [state, setState] = useState<MessageListState | null>(null);
  const look = useCallback(async () => {
    if (!isPaused) setState(await inTurn(() => feed.poll(newestId)));
  }, [feed, isPaused, newestId]);
  const { failure } = usePolled(look, POLL_INTERVAL_MS);
  const turnPage = async (way: Turning): Promise<void> => {
    await inTurn(() => feed[way]());
    setState(feed.state);
  };
  return { state, failure, turnPage };
}

interface HistoryProps {
  readonly followed: Followed;
  readonly form: PayloadForm;
  /** The dashboard's current URL, parsed. Pass it to give each listed message a link to its topic's page. */
  readonly route?: Route;
}

export function History({ followed: { state, turnPage }, form, route }: HistoryProps): VNode {
  const briefs = useMemo(() => summariesOf(state?.lines.map(({ message }) => message) ?? []), [state?.lines]);
  if (state === null) return <p class="hint">…</p>;
  const { lines, hasNewer, hasOlder, hasMoreRetained, isFlooded } = state;
  // Index the messages by offset and topic, so that each row can be compared with the previous message of its
  // topic.
  const byPlace = new Map(lines.map(({ message }) => [`${message.offset} ${message.topic}`, message]));
  const search = route?.search;
  return (
    <>
      {isFlooded && (
        <p class="warning">
          Messages arrive faster than this page reads them. It shows the newest and skips the rest.
        </p>
      )}
      <ol class={route === undefined ? "tail" : "tail named"} aria-label="Messages, newest first">
        {hasNewer && <PageButton label="Newer messages" onTurn={() => turnPage("newer")} />}
        {lines.map((line) => (
          <Row
            key={`${line.message.id} ${line.isRetained}`}
            line={line}
            brief={form === "formatted" ? briefs.get(line.message) : undefined}
            before={byPlace.get(`${line.message.offset - 1} ${line.message.topic}`)}
            form={form}
            href={search === undefined ? undefined : hashOf("topics", { topic: line.message.topic, search })}
          />
        ))}
        {lines.length === 0 && <li class="hint">No messages yet. New ones appear here.</li>}
        {hasOlder && <PageButton label="Older messages" onTurn={() => turnPage("older")} />}
        {hasMoreRetained && (
          <PageButton label="More retained messages" onTurn={() => turnPage("moreRetained")} />
        )}
      </ol>
    </>
  );
}

/** How often a filter's page asks whether retention has removed messages. */
const TRIMMED_INTERVAL_MS = 30_000;

interface HistoryEndProps extends Pick<HistoryProps, "followed"> {
  readonly topic: string;
  readonly from: string;
  /** For a single topic, whether retention has removed any of its messages. For a filter, the node is asked. */
  readonly isTrimmed?: boolean;
}

/** Says below a list that has reached its oldest message whether retention has removed older ones. */
export function HistoryEnd({ followed: { state }, topic, from, isTrimmed }: HistoryEndProps): VNode | null {
  const oldest = state?.lines.at(-1);
  const isAtEnd = state !== null && !state.hasOlder && from !== "now" && from !== "retained";
  const mustAsk = isAtEnd && isTrimmed === undefined;
  const look = useCallback(async () => mustAsk && inTurn(() => hasTrimmed(topic)), [mustAsk, topic]);
  const { result } = usePolled(look, TRIMMED_INTERVAL_MS);
  // The list can still show a topic's first message after retention has removed it.
  const lacksOlder = isTrimmed === undefined ? result : isTrimmed && oldest?.message.offset !== 0;
  return isAtEnd && lacksOlder && oldest?.missing !== "trimmed" ? <RetentionNote topic={topic} /> : null;
}

function PageButton({
  label,
  onTurn,
}: {
  readonly label: string;
  readonly onTurn: () => Promise<void>;
}): VNode {
  const [isBusy, setIsBusy] = useState(false);
  const [failure, setFailure] = useState<string | null>(null);
  const turn = async (): Promise<void> => {
    if (isBusy) return;
    setIsBusy(true);
    setFailure(await onTurn().then(() => null, messageOf));
    setIsBusy(false);
  };
  return (
    <li class="turn">
      <button type="button" aria-busy={isBusy} onClick={turn}>
        {label}
      </button>
      {failure !== null && <span class="failure"> {failure}</span>}
    </li>
  );
}

interface RowProps {
  readonly line: Line;
  /** A summary of the payload's fields. If present, the row shows it instead of the start of the payload. */
  readonly brief: string | undefined;
  readonly before: Stored | undefined;
  readonly form: PayloadForm;
  readonly href: string | undefined;
}

const MISSING = {
  "passed over": "Some messages were skipped here.",
  trimmed: "The messages before this one are no longer stored. ",
} as const;

function Row({ line, brief, before, form, href }: RowProps): VNode {
  const [isOpen, setIsOpen] = useState(false);
  // Memoize the row, because the list renders every second and may have a thousand rows.
  return useMemo(() => {
    const { message, missing, isRetained = false } = line;
    const bytes = bytesOf(message);
    return (
      <>
        <li class="message">
          <button type="button" class="opener" aria-expanded={isOpen} onClick={() => setIsOpen(!isOpen)}>
            <Moment at={message.timestamp} />
          </button>
          {href !== undefined && <Name text={message.topic} href={href} />}
          <pre class="brief">{brief ?? lineOf(bytes, form)}</pre>
          <span class="marks">
            {(message.retain === true || isRetained) && (
              <span class="badge">{clearsRetained(message) ? "retained message cleared" : "retained"}</span>
            )}
            {bytes.length >= 1024 && formatBytes(bytes.length)}
          </span>
          {isOpen && (
            <div class="opened">
              <Payload message={message} form={form} />
              {before !== undefined && <Changes before={before} after={message} />}
            </div>
          )}
        </li>
        {missing !== undefined && (
          <li class="missing">
            {MISSING[missing]}
            {missing === "trimmed" && <RetentionLink topic={message.topic} />}
          </li>
        )}
      </>
    );
  }, [line, brief, before, form, href, isOpen]);
}

interface StartProps {
  readonly route: Route;
  readonly topic: string;
  /**
   * Reloads the message list. Called when the user submits the form with the topic and starting point that
   * are already shown. The URL does not change in that case, so nothing else would trigger a reload.
   */
  readonly onAgain: () => void;
}

/** The form that selects the topic or filter to follow, and where its message list starts. */
export function Start({ route, topic, onAgain }: StartProps): VNode {
  const [asked, setAsked] = useState({ topic, from: route.from });
  useEffect(() => setAsked({ topic, from: route.from }), [topic, route.from]);
  const go = (event: Event): void => {
    event.preventDefault();
    const from = asked.from.trim();
    const chart = asked.topic === topic ? {} : { field: "", title: "", also: [], where: "", time: "" };
    if (asked.topic === topic && from === route.from) onAgain();
    else location.hash = hashOf("topics", { ...route, topic: asked.topic, from, ...chart });
  };
  return (
    <form onSubmit={go} class="row start">
      <label>
        Topic or filter
        <input
          required
          autocapitalize="none"
          spellcheck={false}
          value={asked.topic}
          onInput={({ currentTarget }) => setAsked({ ...asked, topic: currentTarget.value })}
        />
      </label>
      <label>
        From
        <input
          list="starts"
          autocapitalize="none"
          placeholder="now, earliest, an id"
          value={asked.from}
          onInput={({ currentTarget }) => setAsked({ ...asked, from: currentTarget.value })}
        />
        <datalist id="starts">
          <option value="now" />
          <option value="retained" />
          <option value="earliest" />
        </datalist>
      </label>
      <button type="submit">Follow</button>
    </form>
  );
}

export function receivedOf({ state }: Followed): string {
  return state === null || state.received === 0 ? "" : `, ${formatNumber(state.received)} received`;
}
