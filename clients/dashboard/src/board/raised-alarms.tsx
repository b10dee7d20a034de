/**
 * The list of raised alarms on the home page. It is read from retained messages, so users see only the
 * alarms that they have permission to read. Such a message tells how things were when the alarm was raised, so
 * it is quoted with its age. Administrators may ask the rules instead, and see how things are now.
 */
import type { AlarmMessage, Identity } from "@jangada/client";
import type { VNode } from "preact";
import { useCallback } from "preact/hooks";
import type { TreePage } from "../../../js/src/wire.ts";
import { alarms as rules } from "../alarms/api.ts";
import { ALARMS_PREFIX } from "../alarms/rules.ts";
import { read } from "../api.ts";
import { spanOf } from "../consumers/parts.tsx";
import { mayManage, mayReadTopic } from "../permissions.ts";
import { Prose } from "../prose.tsx";
import { hashOf } from "../route.ts";
import type { Page, Stored } from "../topic/pages.ts";
import { inTurn, pagesOf, queryOf } from "../topic/requests.ts";
import { usePolled } from "../use-polled.ts";

const ALL = `${ALARMS_PREFIX}#`;
/**
 * The maximum number of raised alarms to load. A whole fleet of devices can go silent and raise alarms at
 * once.
 */
const READ_MAX = 100;
/** The maximum number of further requests, for the rules whose alarms did not fit on the first page. */
const MORE_PAGES_MAX = 4;
/**
 * How many alarms are always visible: one for each rule, within these bounds. The rest are collapsed, so that
 * they do not push the charts down.
 */
const VISIBLE = { min: 3, max: 8 } as const;

interface RaisedAlarm extends AlarmMessage {
  /** The `$alarms/` topic on which the alarm was published. */
  readonly key: string;
  readonly raisedAt: number;
  /** The text that describes the alarm now, if it is known. */
  readonly current: string | undefined;
}

interface Raised {
  /** The raised alarms, starting with the newest of each rule, so that 80 silent devices do not hide a leak. */
  readonly alarms: readonly RaisedAlarm[];
  readonly visibleCount: number;
  /** The number of alarms on the first page. */
  readonly pageCount: number;
  readonly hasMore: boolean;
  readonly nowMs: number;
}

const PAGE = { limit: READ_MAX, consistency: "local" } as const;

/** Returns the filter for all alarms of the rule that an alarm's topic belongs to. */
const ruleFilterOf = (topic: string): string => `${ALARMS_PREFIX}${topic.split("/")[1]}/#`;

/** Loads alarms of the rules that `firstPage` lacks. Pages are sorted by topic, so one rule can fill them. */
async function alarmsOfOtherRules(firstPage: readonly Stored[]): Promise<Stored[]> {
  const { rows } = await read<TreePage>(`tree?${queryOf({ branch: "$alarms", ...PAGE })}`);
  const filters = rows.map(({ name }) => ruleFilterOf(name));
  const found: Stored[] = [];
  for (let pages = 0; pages < MORE_PAGES_MAX; pages += 1) {
    const seen = new Set([...firstPage, ...found].map(({ topic }) => ruleFilterOf(topic)));
    const missing = filters.filter((filter) => !seen.has(filter));
    if (missing.length === 0) break;
    const { messages, next } = await read<Page>(`retained?${queryOf({ topic: missing, ...PAGE })}`);
    found.push(...messages);
    if (next === null) break;
  }
  return found;
}

/** Returns the current texts of raised alarms, each under its rule's filter followed by its topic. */
async function currentTexts(): Promise<ReadonlyMap<string, string | undefined>> {
  const all = (await rules.list(READ_MAX)) ?? [];
  return new Map(
    all.flatMap(({ name, topics }) =>
      topics.map(({ topic, text }) => [`${ALARMS_PREFIX}${name}/#${topic}`, text]),
    ),
  );
}

const look = (isAdmin: boolean): Promise<Raised> =>
  inTurn(async () => {
    const { messages, next, nowMs } = await pagesOf(ALL)("retained", PAGE);
    const hasMore = next !== null;
    const all = [...messages, ...(hasMore ? await alarmsOfOtherRules(messages) : [])];
    all.sort((one, other) => other.timestamp - one.timestamp);
    const filters = all.map(({ topic }) => ruleFilterOf(topic));
    const newestOfRules = all.filter(({ topic }, at) => filters.indexOf(ruleFilterOf(topic)) === at);
    const texts = isAdmin && all.length > 0 ? await currentTexts() : undefined;
    const alarms = [...new Set([...newestOfRules, ...all])]
      .slice(0, READ_MAX)
      .map(({ topic: key, payload = "", timestamp }): RaisedAlarm => {
        const alarm: AlarmMessage = JSON.parse(payload);
        return { ...alarm, key, raisedAt: timestamp, current: texts?.get(ruleFilterOf(key) + alarm.topic) };
      });
    const visibleCount = Math.min(VISIBLE.max, Math.max(VISIBLE.min, newestOfRules.length));
    return { alarms, visibleCount, pageCount: messages.length, hasMore, nowMs };
  });

interface RaisedAlarmsProps {
  readonly identity: Identity;
  readonly linksToRules?: boolean;
}

export function RaisedAlarms({ identity, linksToRules = true }: RaisedAlarmsProps): VNode | null {
  const isAdmin = mayManage(identity);
  // Remount the list when permissions change, to discard alarms that the user may no longer read.
  const key = JSON.stringify([isAdmin, identity.read, identity.denied?.read]);
  return mayReadTopic(identity, ALL) ? (
    <List key={key} isAdmin={isAdmin} linksToRules={isAdmin && linksToRules} />
  ) : null;
}

function List({
  isAdmin,
  linksToRules,
}: Readonly<Record<"isAdmin" | "linksToRules", boolean>>): VNode | null {
  const { result, failure } = usePolled(useCallback(() => look(isAdmin), [isAdmin]));
  if (result === null || result.alarms.length === 0) return null;
  const { alarms, visibleCount, pageCount, hasMore, nowMs } = result;
  const items = alarms.map(({ key, text, current, topic, since, raisedAt }) => (
    <li key={key}>
      {current === undefined && `Raised ${spanOf(nowMs - raisedAt)} ago: `}
      <a href={hashOf("topics", { topic })}>
        <Prose text={current ?? `“${text}”`} />
      </a>{" "}
      {current !== undefined && <small>began {spanOf(nowMs - since)} ago</small>}
    </li>
  ));
  const count = `${hasMore ? "More than " : ""}${pageCount}`;
  return (
    <section class="problems raised" data-severity="critical" aria-labelledby="raised">
      <div class="bar">
        <h2 id="raised" aria-live="polite">
          {count} {count === "1" ? "alarm is" : "alarms are"} raised
        </h2>
        {hasMore && <a href={hashOf("topics", { topic: ALL, from: "retained" })}>Follow all</a>}
        {linksToRules && <a href={hashOf("alarms")}>Rules</a>}
      </div>
      {failure !== null && <p class="failure">This may be out of date: {failure}</p>}
      <ol>{items.slice(0, visibleCount)}</ol>
      {items.length > visibleCount && (
        <details>
          <summary>{items.length - visibleCount} more</summary>
          <ol>{items.slice(visibleCount)}</ol>
        </details>
      )}
    </section>
  );
}
