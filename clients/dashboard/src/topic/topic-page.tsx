/**
 * The page of a topic, with its current value, latest changes, chart and history. For a filter, the page
 * lists the matching messages.
 */
import { type ComponentChildren, Fragment, type VNode } from "preact";
import { useCallback, useRef, useState } from "preact/hooks";
import { formatBytes, formatCount, formatNumber, formatSpan } from "../../../../common/format.ts";
import { HOME, node, type RatedTopic } from "../api.ts";
import { followLines, type MqttEndpoint } from "../command-lines.ts";
import { Commands } from "../commands.tsx";
import type { PayloadForm } from "../payload.ts";
import { isDenied, mayManage, mayMonitor, mayReadTopic, overlaps, remedyFor } from "../permissions.ts";
import { Prose } from "../prose.tsx";
import { RetentionLine } from "../retention.tsx";
import { hashOf } from "../route.ts";
import { SchemaLine } from "../schemas/schema-line.tsx";
import { usePolled } from "../use-polled.ts";
import type { ViewProps } from "../view.ts";
import { Actions } from "./actions.tsx";
import { Changes } from "./changes.tsx";
import { takenAt } from "./current.ts";
import { isFilter, topicWithin } from "./filters.ts";
import { History, HistoryEnd, receivedOf, Start, useMessageList } from "./history.tsx";
import { FormChoice, Moment, Payload } from "./message.tsx";
import { Publish } from "./publish.tsx";
import { inTurn, POLL_INTERVAL_MS, type TopicSnapshot, watcherOf } from "./requests.ts";
import { clearsRetained } from "./stored.ts";
import { TopicChart } from "./topic-chart.tsx";

export interface TopicPageProps extends ViewProps {
  /** The topic or filter to show. Defaults to the one in the route. */
  readonly topic?: string;
}

/** The props shared by the sections of the topic page. */
interface Shown extends Required<TopicPageProps> {
  readonly place: MqttEndpoint | null;
  readonly form: PayloadForm;
  readonly setForm: (form: PayloadForm) => void;
  /** The Preact `key` of the topic page's message list. Changing it discards the list and loads it afresh. */
  readonly start: string;
  readonly startAgain: () => void;
  /**
   * The initial topic of the publish form, or `undefined` if the user may not publish to any topic on this
   * page.
   */
  readonly writable: string | undefined;
}

const loadPlace = (): Promise<MqttEndpoint> => inTurn(node.mqttEndpoint);

export function TopicPage({ route, identity, topic = route.topic }: TopicPageProps): VNode {
  const [form, setForm] = useState<PayloadForm>("formatted");
  const [round, setRound] = useState(0);
  const { result: place } = usePolled(loadPlace, 10_000);
  const isAdmin = mayManage(identity);
  const grants = identity.write.filter((grant) => !isDenied(identity, "write", grant));
  const writable = isDenied(identity, "write", topic)
    ? undefined
    : topicWithin(topic, isAdmin ? ["#"] : grants);
  const startAgain = (): void => setRound(round + 1);
  const shown: Shown = {
    route,
    identity,
    topic,
    place,
    form,
    setForm,
    writable,
    startAgain,
    start: `${round} ${route.from}`,
  };
  const mayRead = mayReadTopic(identity, topic);
  const Page = !mayRead || topic.startsWith("$SYS/") ? UnreadPage : isFilter(topic) ? FilterPage : SinglePage;
  // Remount the page when the topic, user or permissions change, to discard data that the user may no longer
  // read.
  const key = JSON.stringify([topic, identity.user, isAdmin, identity.read, identity.denied?.read]);
  return (
    <div class="topic-page">
      <Page key={key} {...shown} />
    </div>
  );
}

/**
 * Renders the topic name as a breadcrumb heading, in which each parent level links to all messages below it.
 */
function Title({ topic, route: { search } }: Shown): VNode {
  const levels = topic.split("/");
  const branchAt = (at: number): string => `${levels.slice(0, at + 1).join("/")}/#`;
  return (
    <h2>
      {isFilter(topic) && <span class="kind">Messages of </span>}
      {levels.map((level, at) => (
        <Fragment key={at}>
          {at > 0 && "/"}
          {at > 0 && <wbr />}
          {at === levels.length - 1 || level.trim() === "" || branchAt(at) === topic ? (
            <bdi>{level}</bdi>
          ) : (
            <a href={hashOf("topics", { topic: branchAt(at), search })} title={`Follow ${branchAt(at)}`}>
              <bdi>{level}</bdi>
            </a>
          )}
        </Fragment>
      ))}
    </h2>
  );
}

interface StateProps {
  readonly hasResponse: boolean;
  readonly failure: string | null;
  /** The status text to show while live updates are stopped, such as "paused", or `null` while they run. */
  readonly halt: string | null;
  readonly children?: ComponentChildren;
}

function State({ hasResponse, failure, halt, children }: StateProps): VNode {
  const dot = failure !== null ? "lost" : hasResponse && halt === null ? "open" : "";
  return (
    <p class="state">
      <span class={`dot ${dot}`} aria-hidden="true" />
      {failure === null ? (halt ?? (hasResponse ? "live" : "connecting")) : <Prose text={failure} />}
      {failure === null && children}
    </p>
  );
}

function Pause({
  isPaused,
  onChange,
}: {
  readonly isPaused: boolean;
  readonly onChange: (is: boolean) => void;
}): VNode {
  return (
    <button type="button" aria-pressed={isPaused} onClick={() => onChange(!isPaused)}>
      Pause
    </button>
  );
}

function FollowCommands({ topic, route: { from }, place, identity }: Shown): VNode {
  return <Commands lines={followLines(HOME, topic, from === "now" ? "" : from, place, identity.user)} />;
}

/** Opens the topic to which a message was published, unless this page shows it or the user may not read it. */
function openIfElsewhere(published: string, { topic, identity, route: { search } }: Shown): void {
  if (!overlaps(topic, published) && mayReadTopic(identity, published))
    location.assign(hashOf("topics", { topic: published, search }));
}

function UnreadPage(shown: Shown): VNode {
  const { topic, identity, route, writable, place, startAgain } = shown;
  const refusal =
    identity.user === null
      ? "Log in to read this."
      : `You may not read this. ${remedyFor(identity, "read", topic)}`;
  return (
    <>
      <section aria-label="Topic">
        <Title {...shown} />
        <p class="hint">
          {topic.startsWith("$SYS/")
            ? "$SYS topics are served over MQTT only. Use the command below."
            : refusal}
        </p>
        <Start route={route} topic={topic} onAgain={startAgain} />
        {topic.startsWith("$SYS/") && <FollowCommands {...shown} />}
      </section>
      {writable !== undefined && (
        <Publish
          topic={writable}
          place={place}
          user={identity.user}
          remedy={remedyFor(identity, "write", topic)}
        />
      )}
    </>
  );
}

function FilterPage(shown: Shown): VNode {
  const { route, topic, startAgain, writable, place, identity } = shown;
  return (
    <>
      <section aria-label="Messages">
        <Title {...shown} />
        <Start route={route} topic={topic} onAgain={startAgain} />
        <Matching key={shown.start} {...shown} />
        <FollowCommands {...shown} />
      </section>
      <Publish
        topic={writable}
        place={place}
        user={identity.user}
        remedy={remedyFor(identity, "write", topic)}
        onPublished={(published) => openIfElsewhere(published, shown)}
      />
    </>
  );
}

function Matching({ topic, route, identity, form, setForm }: Shown): VNode {
  const [isPaused, setIsPaused] = useState(false);
  const followed = useMessageList({ topic, from: route.from, isPaused, withPublisher: mayManage(identity) });
  const halt = isPaused ? "paused" : followed.state?.hasNewer ? "showing history" : null;
  return (
    <>
      <div class="bar tools">
        <State hasResponse={followed.state !== null} failure={followed.failure} halt={halt}>
          {receivedOf(followed)}
        </State>
        <FormChoice form={form} onChoose={setForm} />
        <Pause isPaused={isPaused} onChange={setIsPaused} />
      </div>
      <History followed={followed} form={form} route={route} />
      <HistoryEnd followed={followed} topic={topic} from={route.from} />
    </>
  );
}

function describeStatistics({ messages, imported, bytes, nextOffset, rates }: RatedTopic): string {
  const rate = rates.messagesIn >= 0.05 && `${formatNumber(rates.messagesIn)}/s`;
  const all = nextOffset > messages && `${formatNumber(nextOffset)} published`;
  const history = imported !== undefined && `${formatNumber(imported)} imported`;
  const parts = [rate, `${formatCount(messages, "message")} stored (${formatBytes(bytes)})`, all, history];
  return parts.map((part) => (part === false ? "" : ` · ${part}`)).join("");
}

function SinglePage(shown: Shown): VNode {
  const { topic, identity, route, writable, place, form, setForm } = shown;
  const [isPaused, setIsPaused] = useState(false);
  const [watch] = useState(() => watcherOf(topic, mayManage(identity)));
  const last = useRef<TopicSnapshot | null>(null);
  const look = useCallback(async () => {
    if (!isPaused) last.current = await inTurn(watch);
    return last.current;
  }, [watch, isPaused]);
  const { result: sight, failure, refresh } = usePolled(look, POLL_INTERVAL_MS);
  const info = sight?.info;
  const showResult = (): void => {
    setIsPaused(false);
    refresh();
  };
  const mayClear = writable !== undefined && sight?.retained !== undefined;
  return (
    <>
      <section aria-label="Topic">
        <div class="bar tools">
          <Title {...shown} />
          <div class="actions">
            <Pause isPaused={isPaused} onChange={setIsPaused} />
            {info && (
              <Actions info={info} mayClear={mayClear} mayManage={mayManage(identity)} onDone={showResult} />
            )}
          </div>
        </div>
        <State hasResponse={sight !== null} failure={failure} halt={isPaused ? "paused" : null}>
          {info && describeStatistics(info)}
        </State>
        {info?.retentionInForce && <RetentionLine {...info.retentionInForce} />}
        {mayMonitor(identity) && <SchemaLine key={topic} topic={topic} />}
        {sight && info && <TopicChart key={sight.deletions} route={route} info={info} sight={sight} />}
        {sight && <Value sight={sight} form={form} setForm={setForm} mayWrite={writable !== undefined} />}
      </section>
      <Publish
        topic={writable}
        remedy={remedyFor(identity, "write", topic)}
        current={sight?.current?.payload}
        place={place}
        user={identity.user}
        onPublished={(published) => (published === topic ? showResult() : openIfElsewhere(published, shown))}
      />
      <section aria-labelledby="history">
        <h3 id="history">History</h3>
        {sight && <OwnHistory key={`${sight.deletions} ${shown.start}`} shown={shown} info={info} />}
        <Start route={route} topic={topic} onAgain={shown.startAgain} />
        <FollowCommands {...shown} />
      </section>
    </>
  );
}

/**
 * Shows the message list of a single topic. The parent page polls the topic's statistics and passes them as
 * `info`. The list fetches new messages only when `info.newestId` advances. Pausing the parent's polling
 * therefore pauses the list too.
 */
function OwnHistory({
  shown,
  info,
}: {
  readonly shown: Shown;
  readonly info: RatedTopic | undefined;
}): VNode {
  const { topic, route, form } = shown;
  const messageBytes = info === undefined ? 0 : info.bytes / Math.max(1, info.messages);
  const followed = useMessageList({
    withPublisher: mayManage(shown.identity),
    topic,
    from: route.from,
    isPaused: false,
    newestId: info?.newestId ?? null,
    messageBytes,
  });
  return (
    <>
      {followed.failure !== null && <p class="failure">{followed.failure}</p>}
      <History followed={followed} form={form} />
      <HistoryEnd
        followed={followed}
        topic={topic}
        from={route.from}
        isTrimmed={info !== undefined && info.nextOffset > info.messages}
      />
    </>
  );
}

interface ValueProps extends Pick<Shown, "form" | "setForm"> {
  readonly sight: TopicSnapshot;
  readonly mayWrite: boolean;
}

function Age({ at }: { readonly at: number }): VNode {
  const ms = Date.now() - at;
  return (
    <span class="age">
      <Moment at={at} />, {ms < 1_000 ? "just now" : `${formatSpan(ms - (ms % 1_000))} ago`}
    </span>
  );
}

function Value({
  sight: { info, current, previous, retained, deletions },
  form,
  setForm,
  mayWrite,
}: ValueProps): VNode {
  if (info === undefined) {
    const state = deletions > 0 ? "This topic was deleted." : "This topic does not exist yet.";
    return (
      <p class="absent">{`${state} ${mayWrite ? "Publish a message below to create it." : "A message creates it."}`}</p>
    );
  }
  if (current === undefined) return <p class="absent">This topic has no message at the moment.</p>;
  return (
    <div class="now">
      <div class="value">
        <div class="bar">
          <h3>Value</h3>
          <Age at={takenAt(current)} />
          {current.id === retained?.id && <span class="badge alive">retained</span>}
          {clearsRetained(current) && <span class="badge">retained message cleared</span>}
          <FormChoice form={form} onChoose={setForm} />
        </div>
        <Payload message={current} form={form} />
        {retained !== undefined && retained.id !== current.id && (
          <details class="retained">
            <summary>
              New subscribers get an older, retained message from <Moment at={takenAt(retained)} />
            </summary>
            <Payload message={retained} form={form} />
          </details>
        )}
      </div>
      {previous !== undefined && (
        <div class="changed">
          <div class="bar">
            <h3>Changes</h3>
            <span class="age">
              since <Moment at={takenAt(previous)} />
            </span>
          </div>
          <Changes before={previous} after={current} />
        </div>
      )}
    </div>
  );
}
