/** Draws the groups, the workers and the troubles of a run in the mode `groups`. A *group* is one shared subscription. */
import { DAY_MS, PLENTY, type Profile } from "../profile.ts";
import type { Chance } from "../world/chance.ts";

/** What can go wrong during the fault phase, besides the faults of the nodes and their links. */
const TROUBLES = [
  "denials",
  "revocations",
  "blocks",
  "poison",
  "rejections",
  "outages",
  "broken worker",
  "flaps",
  "absences",
  "redrives",
  "seeks",
  "hangs",
] as const;
export type Trouble = (typeof TROUBLES)[number];

/** The scenarios that can follow the fault phase. See scenarios.ts. */
const SCENARIOS = [
  "stuck worker",
  "poison",
  "outage",
  "broken worker",
  "end",
  "expiry",
  "removal",
  "redrive",
  "discard",
  "seek",
  "late start",
  "hung worker",
  "one job at a time",
  "QoS 0 backlog",
] as const;
export type Scenario = (typeof SCENARIOS)[number];

export interface GroupPlan {
  readonly share: string;
  /** The first level of the group's topics. Its filter is `ROOT/#`. */
  readonly root: string;
  /** The number of topic levels in a key (0 for all), or `null` if the group is unordered. */
  readonly levels: number | null;
  /** What keeps the group from ending: a persistent session, an operator who has created it, or nothing. */
  readonly keptBy: "session" | "operator" | null;
  /** The only user whose workers may get its messages, if the operator names one. */
  readonly namedUser?: string;
}

export interface WorkerPlan {
  readonly name: string;
  readonly user: string;
  /** The roots of these groups differ, so a message's topic shows which group has sent it. */
  readonly groups: readonly GroupPlan[];
  readonly level: 4 | 5;
  readonly isPersistent: boolean;
  readonly qos: 0 | 1 | 2;
  readonly receiveMax: number;
  /** The mean time that it takes to process a message. */
  readonly workMs: number;
  /** The time from a crash to the next CONNECT. */
  readonly restartMs: number;
  /** Whether a bad message crashes it on arrival, before it has processed the earlier ones. */
  readonly crashesOnArrival: boolean;
  /** Whether it processes its messages one by one, several at once and so out of order, or in periodic batches. */
  readonly style: "serial" | "concurrent" | "batches";
}

export interface Plan {
  readonly troubles: readonly Trouble[];
  readonly scenarios: readonly Scenario[];
  /** The first group never ends, and has no worker with QoS 0. The scenarios use it. */
  readonly groups: readonly [GroupPlan, ...GroupPlan[]];
  readonly workers: readonly WorkerPlan[];
  /** The number of devices under each root. Each has two topics. */
  readonly devices: number;
  /** Whether a deny rule can cover only one of a device's topics. Order then holds only within each topic. */
  readonly splitsKeys: boolean;
}

/** Few runs seek during the fault phase, because the order of a replay that begins at an unknown time cannot be checked. */
const SEEKS_CHANCE = 0.12;

export const USERS = ["ann", "bob", "cy"] as const;
export const ROOTS = ["fleet", "depot"] as const;

export function filterOf({ root }: GroupPlan): string {
  return `${root}/#`;
}

export function nameOf(group: GroupPlan): string {
  return `$share/${group.share}/${filterOf(group)}`;
}

/** Returns whether the operator lets the worker's user get the group's messages. */
export function admits({ namedUser }: GroupPlan, { user }: WorkerPlan): boolean {
  return namedUser === undefined || namedUser === user;
}

/** Makes the workers refer to the plan's own groups. A plan that was sent to another process has copies instead. */
export function linked(plan: Plan): Plan {
  const groupsOf = ({ groups }: WorkerPlan): GroupPlan[] =>
    plan.groups.filter((own) => groups.some((it) => nameOf(it) === nameOf(own)));
  return { ...plan, workers: plan.workers.map((worker) => ({ ...worker, groups: groupsOf(worker) })) };
}

export function topicsOf({ devices }: Plan, root: string): string[] {
  return Array.from({ length: devices }, (_, at) => [`${root}/d${at}/a`, `${root}/d${at}/b`]).flat();
}

/** Returns the parts of a profile for the mode `groups`. The other clients are left out, which keeps a run short. */
export function groupsProfile(chance: Chance): Partial<Profile> {
  const queueMax = chance.pick([2, 4, 12, 40, 1_000]);
  return {
    groups: {},
    publishers: 1,
    subscribers: 0,
    clients: 0,
    roamers: 0,
    members: 0,
    workers: 0,
    hasDelays: false,
    hasUsers: false,
    hasOldBuilds: chance.stream("old builds").of(0.15),
    hasFullDisks: chance.of(0.05),
    hasEdges: chance.of(0.15),
    edges: { apart: 1, workers: 1, strokeMs: 1_500, queueBytesMax: 2_000, recentBytesMax: 2_000 },
    hostileMs: chance.between(4_000, 9_000),
    strokeMs: chance.pick([400, 1_000, 3_000]),
    tickMs: 25,
    thinkMs: 1_000,
    readMs: 1_000,
    calmFactor: 1,
    inspectMs: 1_500,
    whimMs: 100,
    goneAfterMs: chance.pick([500, 1_000]),
    checkpointPeriodMs: chance.pick([50, 500]),
    retentionPeriodMs: 500,
    snapshotLogBytes: chance.pick([12_000, 40_000, PLENTY]),
    topicRetention: false,
    retentionBytes: PLENTY,
    // With a short age, only the group's backlog keeps its messages on disk.
    retentionAgeMs: chance.of(0.2) ? 1_000 : DAY_MS,
    topicEmptyMs: 500,
    ceilings: {
      jobsMax: 10_000,
      delayedMessagesMax: 10_000,

      sharedWindowMax: queueMax,
    },
  };
}

export function planOf(chance: Chance): Plan {
  const levels = (): number | null => chance.pick([null, null, 0, 2]);
  const keptBy = (): GroupPlan["keptBy"] => chance.pick(["session", "operator", null] as const);
  const first: GroupPlan = {
    share: "ingest",
    root: "fleet",
    levels: levels(),
    keptBy: keptBy() ?? "session",
  };
  // An order belongs to the share name, so groups with the same name have the same order.
  const second: GroupPlan = chance.of(0.3)
    ? { ...first, root: "depot", keptBy: keptBy() }
    : { share: "billing", root: "depot", levels: levels(), keptBy: keptBy() };
  const third: GroupPlan = {
    share: "audit",
    root: "fleet",
    levels: levels(),
    ...(chance.of(0.4) ? { keptBy: "operator", namedUser: USERS[0] } : { keptBy: keptBy() }),
  };
  const groups = [first, ...[second, third].filter(() => chance.of(0.35))] as const;
  const users = USERS.slice(0, chance.whole(1, USERS.length));
  const workers = groups.flatMap((group) =>
    Array.from({ length: chance.whole(1, group === first ? 4 : 2) }, (_, at): WorkerPlan => {
      const keeps = at === 0 && group.keptBy === "session";
      const level = chance.pick([4, 5, 5] as const);
      const hasTwo = group === first && groups.includes(second) && second.keptBy !== null && chance.of(0.5);
      const qos = chance.pick([1, 1, 1, 1, 2] as const);
      const mayLose = group !== first && at > 0 && chance.of(0.3);
      return {
        name: `${group.root[0]}${group.share[0]}${at + 1}`,
        user: group.namedUser === undefined ? chance.pick(users) : USERS[at]!,
        groups: hasTwo ? [group, second] : [group],
        level,
        isPersistent: keeps || (group.keptBy !== null && chance.of(0.5)),
        qos: mayLose ? 0 : qos,
        receiveMax: level === 4 ? 65_535 : chance.pick([1, 2, 5, 20, 65_535]),
        workMs: chance.pick([0.2, 3, 15]),
        restartMs: chance.pick([30, 150, 400]),
        crashesOnArrival: chance.of(0.3),
        style: chance.of(0.2) ? "concurrent" : level === 4 && chance.of(0.2) ? "batches" : "serial",
      };
    }),
  );
  const share = chance.pick([0.2, 0.4, 0.8]);
  return {
    troubles: TROUBLES.filter((it) => chance.of(it === "seeks" ? SEEKS_CHANCE : share)),
    scenarios: SCENARIOS.filter(() => chance.of(0.15)),
    groups,
    workers,
    devices: chance.pick([2, 4, 8]),
    splitsKeys: chance.of(0.2),
  };
}
