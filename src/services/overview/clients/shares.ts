/** Describes the shared subscriptions of each share name, and finds what keeps an ordered one from working well. */
import { systemScheduler } from "../../../../common/scheduler.ts";
import { isWildcard } from "../../../base/topic-names/topic-name.ts";
import type { StateQueries } from "../../../replica/broker.ts";
import type { SharedGroupView } from "../../../state-machine/shared-subscriptions/group-view.ts";
import {
  connectedWorkers,
  droppedBy,
  type ReadablePart,
  readablePart,
  withheldIn,
} from "../../shared-subscriptions/group-status.ts";

/** The most groups that are listed for one name, and the most workers for one group. */
export const LISTED_MAX = 100;

type ShareState = Pick<StateQueries, "shares" | "calendar">;
type MayRead = (filter: string) => boolean;

/** Returns the groups of each share name that is in use or has an order. */
export async function groupsByName({ shares }: ShareState): Promise<Map<string, SharedGroupView[]>> {
  const byName = new Map<string, SharedGroupView[]>();
  for (const name of shares.settings.byName.keys()) byName.set(name, []);
  await systemScheduler.each([...shares.byNumber.values()], (group) => {
    byName.getOrInsert(group.share, []).push(group);
  });
  return byName;
}

export function settingsOf({ shares }: ShareState, name: string) {
  const settings = shares.settings.byName.get(name);
  return { order: settings?.order ?? "none", levels: settings?.levels || null };
}

/** Describes a share name. Of the groups whose filter fails `mayRead`, it reveals only the number. */
export function describeShare(
  state: ShareState,
  name: string,
  all: readonly SharedGroupView[],
  mayRead: MayRead,
) {
  const settings = settingsOf(state, name);
  const listed = all
    .filter(({ filter }) => mayRead(filter))
    .sort((one, other) => other.waiting - one.waiting || one.number - other.number)
    .slice(0, LISTED_MAX);
  return {
    name,
    ...settings,
    groups: listed.map((group) => describeGroup(state, group)),
    unlistedGroups: all.length - listed.length,
    warnings:
      settings.order === "none"
        ? []
        : [...filterWarnings(name, all), ...listed.flatMap((group) => groupWarnings(group, settings.levels))],
  };
}

export function describeGroup({ calendar }: ShareState, group: SharedGroupView) {
  const { filter, waiting, ended, outcomes } = group;
  const members = [...group.members.all()];
  const subscribed = members.filter(({ isSubscribed }) => isSubscribed);
  const connected = connectedWorkers(group);
  const reading = (part: ReadablePart): number => connected.filter((it) => readablePart(it) === part).length;
  return {
    filter,
    connected: connected.length,
    offline: subscribed.length - connected.length,
    restricted: reading("some"),
    unauthorized: reading("none"),
    workers: subscribed
      .sort((one, other) => other.count - one.count || one.session.number - other.session.number)
      .slice(0, LISTED_MAX)
      .map((member) => ({
        clientId: member.session.clientId,
        connected: member.session.owner !== null,
        qos: member.qos,
        inFlight: member.count,
        mayRead: member.session.owner === null ? null : readablePart(member),
      })),
    namedWorkers: [...group.workers],
    timeoutSeconds: group.timeoutMs === 0 ? null : group.timeoutMs / 1_000,
    permanent: group.isKept,
    ended: ended && { at: calendar.dateOf(ended.atMs), reason: ended.reason },
    backlog: waiting,
    backlogExact: !group.stored.isEstimate,
    withheld: withheldIn(group),
    inFlight: members.reduce((sum, { count }) => sum + count, 0),
    failing: outcomes.suspects.heldBack().length,
    dead: outcomes.dead?.counts.dead ?? 0,
    deadTopic: group.deadTopic,
    drops: { total: droppedBy(group), ...outcomes.dropped },
  };
}

function filterWarnings(name: string, groups: readonly SharedGroupView[]): string[] {
  const filters = groups.filter(({ isCollecting }) => isCollecting).length;
  if (filters < 2) return [];
  return [
    `${name} has ${filters} filters, and order holds only within each. If messages of different filters must stay in order, subscribe to one filter that covers them.`,
  ];
}

function groupWarnings(group: SharedGroupView, levels: number | null): string[] {
  const { share, filter } = group;
  const workers = [...group.members.all()].filter(({ isSubscribed }) => isSubscribed);
  const [first, ...others] = workers.filter(({ qos }) => qos === 0);
  const warnings: string[] = [];
  if (first !== undefined) {
    const who = `${first.session.clientId}${others.length > 0 ? ` and ${others.length} more` : ""}`;
    warnings.push(
      `${who} subscribed to $share/${share}/${filter} with QoS 0, so messages can be lost or reordered when a worker joins or leaves. Subscribe with QoS 1.`,
    );
  }
  const key = filter.split("/", levels ?? undefined).join("/");
  if (workers.length > 1 && isWildcard(filter) && !isWildcard(key))
    warnings.push(
      `All topics of $share/${share}/${filter} have the key ${key}, so one worker gets every message. Set more levels.`,
    );
  return warnings;
}
