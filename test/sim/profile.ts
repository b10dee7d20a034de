/** The parameters of a run, drawn from its seed: cluster size, pace, workload and fault rates. */

import { AUTOMATIC, FOREVER } from "../../src/base/limits/limits.ts";
import type { MachineOptions } from "../../src/state-machine/state.ts";
import type { FanoutLimits } from "../../src/topics/registry.ts";
import { MISHAPS, type Mishap } from "./idle-periods/mishaps.ts";
import type { Plan } from "./shared-subscriptions/plan.ts";
import type { Chance } from "./world/chance.ts";

export interface Profile {
  readonly voters: readonly string[];
  /** The length of the fault phase. After it, the cluster must recover. */
  readonly hostileMs: number;
  /** The mean time between two injected faults ("strokes"). */
  readonly strokeMs: number;
  /** The probability that a fault starts a burst of several. */
  readonly flurryChance: number;
  readonly diskMs: number;
  readonly diskSlowChance: number;
  readonly publishers: number;
  readonly subscribers: number;
  /** The number of MQTT clients whose session never expires. */
  readonly clients: number;
  /** The number of MQTT clients whose sessions end, each with its own subscriptions. */
  readonly roamers: number;
  /** The number of MQTT clients with expiring sessions that are members of one shared subscription. */
  readonly members: number;
  /** Whether that shared subscription is ordered. In short runs it is not, unless a test or a planted bug asks for it. */
  readonly ordersShare: boolean;
  /** Overrides for the plan of the mode `groups`. It is absent in the other modes. */
  readonly groups?: Partial<Plan>;
  /** Whether an operator traces messages. In short runs this is off, unless a test or a planted bug turns it on. */
  readonly hasTraces: boolean;
  /**
   * How a bridge may lose messages by design: a mapping drops them during an outage, or the remote broker sometimes
   * announces Maximum QoS 0.
   */
  readonly bridgeLoss: "none" | "outage" | "qos0";
  /** The number of MQTT clients that lose messages in the ways that a trace explains. */
  readonly commandedDevices: number;
  /** The number of MQTT publishers that time out and retry at another node. `writers` is the number of such publishers without a session. */
  readonly movers: number;
  readonly writers: number;
  /** The idle periods after the fault phase: their number, their possible maximum lengths, and the faults that may end them. */
  readonly lulls: {
    readonly count: number;
    readonly quietMs: readonly number[];
    readonly mishaps: readonly Mishap[];
  };
  /** Which voters may have wrong clocks. Durations are guaranteed only while a majority's clocks are right. */
  readonly wrongClocks: "minority" | "any";
  /** Whether the founding members start with an old build, and are upgraded. Short runs have none by default. */
  readonly hasOldBuilds: boolean;
  /** Whether every fault is a series of leader failures. */
  readonly fellsLeadersOnly: boolean;
  /** Whether a member's links sometimes pass only small frames. In short runs this is off, unless the mode or a test turns it on. */
  readonly hasBlackHoles: boolean;
  /** The number of job workers that pull from consumers. If it is above 0, the run also has consumers that push to a webhook. */
  readonly workers: number;
  /** Whether there is a bridge to another broker, in both directions. */
  readonly hasBridge: boolean;
  /** Whether publishes are delayed. */
  readonly hasDelays: boolean;
  /** The number of request/reply clients, each with its own responder. */
  readonly callers: number;
  /** With `hasDelays`, whether some delayed publishes are recurring schedules. */
  readonly hasSchedules: boolean;
  /** The approximate number of browser tabs that announce their presence at any time. */
  readonly tabs: number;
  /** Whether the `$clients/` announcements are turned on and off during the run. This applies only to runs with tabs. */
  readonly announcesClients: boolean;
  /** The state machine's limits. With small ones, consumers and shared subscriptions often read their backlogs from the message store. */
  readonly ceilings: MachineOptions & { readonly jobsMax: number; readonly delayedMessagesMax: number };
  /** Whether clients use transactions. In short runs this is off, unless a test or a planted bug turns it on. */
  readonly hasTransactions: boolean;
  /** The shortest wait of the alarm rules, or 0 for no alarms. In short runs it is 0, unless a test or a planted bug sets it. */
  readonly alarmWaitMs: number;
  /** Whether the cluster has users whose permissions change. The other clients then rely on grants to `@anonymous`. */
  readonly hasUsers: boolean;
  /** Whether clients are also served by edges and workers. */
  readonly hasEdges: boolean;
  readonly edges: EdgesProfile;
  /** Whether disks fill up, so that members pause. */
  readonly hasFullDisks: boolean;
  /** The number of packet identifiers for deliveries. A small number causes frequent collisions. */
  readonly packetIds: number;
  /** The mean time between two commands of one publisher. */
  readonly thinkMs: number;
  /** The mean time between two linearizable reads. */
  readonly readMs: number;
  /** The factor by which publishers and readers slow down after the fault phase, when more traffic would reveal little. */
  readonly calmFactor: number;
  /** The mean time between two inspections of a running node's store and state. */
  readonly inspectMs: number;
  /** The mean time between two random actions of a client or a subscriber. */
  readonly whimMs: number;
  readonly tickMs: number;
  readonly checkpointPeriodMs: number;
  readonly retentionPeriodMs: number;
  /** The time from a topic's deletion to the erasure of its data. */
  readonly erasureMs: number;
  readonly retentionBytes: number;
  /** The retention age: either a day, or so short that topics in use are emptied. With a short age, publishes also create topics. */
  readonly retentionAgeMs: number;
  /** The size limit of a session's backlog. If it is small, the only persistent sessions are offline ones, which may lose messages. */
  readonly sessionBacklogBytes: number;
  /** Per-node overrides of the retention settings above, by node id. */
  readonly memberSettings: Readonly<Record<string, Partial<RetentionSettings>>>;
  /** The largest payload of the simulated camera, or 0 if the run has no camera. */
  readonly pictureBytes: number;
  /** The number of persistent sessions that never reconnect. It is 0 in runs with users. */
  readonly offlineSessions: number;
  /** Whether there is a consumer that no worker pulls from. Only runs with `disks` have one. */
  readonly hasAbandonedQueue: boolean;
  /** Whether a publisher that cannot be told sends messages that cannot be stored. Runs with users have none. */
  readonly hasRefusals: boolean;
  /** The members' disks in runs with the default retention settings, and otherwise `null`. */
  readonly disks: DisksProfile | null;
  /** Whether topics are given a retention of their own while they are used. */
  readonly topicRetention: boolean;
  /** Whether retention rules are set and removed. In short runs this is off, unless a test or a planted bug turns it on. */
  readonly hasRules: boolean;
  /** How long a topic has to be empty before it is removed. */
  readonly topicEmptyMs: number;
  /** Whether many topics are used once, under a low `--max-topics`. See retention/job-topics.ts. */
  readonly hasJobTopics: boolean;
  readonly snapshotLogBytes: number;
  readonly applyBytesMax: number;
  readonly messageBytesMax: number;
  readonly submit: {
    readonly proposalBytesTarget: number;
    readonly proposalsInFlightMax: number;
    readonly submitBytesMax: number;
    readonly submitCommandsMax: number;
    readonly submitTimeoutMs: number;
  };
  readonly fanout: FanoutLimits;
  /** Whether messages between peers are encoded and decoded. */
  readonly encodeFrames: boolean;
  /** Whether nodes listen for peers before they have opened their logs. */
  readonly listensFirst: boolean;
  /** How long a node must be silent to be declared dead. */
  readonly goneAfterMs: number;
  /** The probability that an injected fault is a membership change. */
  readonly membershipChance: number;
  /** The fraction of the membership faults that revert a member's data directory to an earlier copy, when that is safe. */
  readonly revertChance: number;
  /** Whether all other nodes lose power as soon as a node learns of its removal. This checks that the removal is on their disks by then. */
  readonly cutsAtFarewell: boolean;
  /** The settings of the production file stores, or `null` if the nodes use in-memory stores. */
  readonly files: FilesProfile | null;
}

export type RetentionSettings = Pick<Profile, "retentionAgeMs" | "retentionBytes" | "sessionBacklogBytes">;

export interface DisksProfile {
  /** Each member's disk has one of these sizes. */
  readonly sizes: readonly number[];
  /** What stands for 1 GiB, the least value of the default limits. */
  readonly limitBytesMin: number;
  /** The mean time between two changes of what other programs use on a disk. */
  readonly changeMs: number;
}

export interface EdgesProfile {
  /** The number of edges on their own machines. */
  readonly apart: number;
  /** Each node whose id is at most this number has one worker process. */
  readonly workers: number;
  /** The mean time between two faults at the edges. */
  readonly strokeMs: number;
  readonly queueBytesMax: number;
  readonly recentBytesMax: number;
}

export const DAY_MS = 86_400_000;
/** A size that no run reaches, used for "unlimited". */
export const PLENTY = 1 << 30;

/** Leaves out the clients that must lose nothing, for runs in which backlogs reach their limit. */
const WITHOUT_BACKLOG_READERS = {
  clients: 0,
  roamers: 0,
  members: 0,
  workers: 0,
  hasBridge: false,
  hasUsers: false,
};

function fanoutOf(chance: Chance): FanoutLimits {
  const limits = {
    flushBytesMax: chance.pick([100, 1_000, 100_000]),
    flushMessagesMax: chance.pick([3, 50]),
    flushDelayMsMax: 50,
    recentBatchBytesMax: chance.pick([2_000, 200_000]),
    catchUpPageBytesMax: chance.pick([60, 2_000]),
    catchUpPageMessagesMax: chance.pick([2, 20]),
  };
  return {
    ...limits,
    flushReadersMax: limits.flushMessagesMax < 10 ? 1 : 512,
    fanoutBytesMax: limits.recentBatchBytesMax,
  };
}

/** The number of voters that a cluster starts with. */
export type Size = 1 | 3 | 5;
/**
 * A `short` run lasts a few seconds, with dense events and ticks as short as 10 ms. A `long` run lasts half a minute,
 * with production ticks and election timeouts, so that slow processes can finish. Its faults come singly or in bursts.
 */
export type Length = "short" | "long";

/** The parts of a profile that set the frequency of events. */
type Pace = Pick<
  Profile,
  | "hostileMs"
  | "strokeMs"
  | "flurryChance"
  | "thinkMs"
  | "readMs"
  | "calmFactor"
  | "inspectMs"
  | "whimMs"
  | "tickMs"
  | "checkpointPeriodMs"
  | "retentionPeriodMs"
  | "erasureMs"
  | "snapshotLogBytes"
  | "goneAfterMs"
>;

/** The probability that a cluster that starts with one node grows. */
const GROWING = 0.25;

/** The production tick, with which an election timeout is 500 to 1000 ms. */
const TICK_MS = 50;

function shortPace(chance: Chance, isAlone: boolean, onFiles: boolean): Pace {
  const thinkMs = chance.pick(isAlone ? [8, 20, 50] : [15, 40]);
  return {
    hostileMs: chance.between(800, 2_000),
    strokeMs: isAlone ? chance.pick([60, 150, 400]) : chance.pick([40, 100, 200]),
    flurryChance: 0,
    thinkMs,
    readMs: thinkMs,
    calmFactor: 10,
    inspectMs: 300,
    whimMs: 30,
    tickMs: isAlone ? TICK_MS : 10,
    checkpointPeriodMs: chance.pick([5, 25, 100, 500]),
    retentionPeriodMs: chance.pick([50, 300]),
    erasureMs: DAY_MS,
    // A snapshot of many files takes a joining node longer to fetch, so the log must reach back further.
    snapshotLogBytes: chance.pick(onFiles ? [6_000, 12_000, 20_000, PLENTY] : [300, 1_500, 6_000, PLENTY]),
    goneAfterMs: chance.pick([20, 200, 1_000]),
  };
}

function longPace(chance: Chance, isAlone: boolean, onFiles: boolean): Pace {
  return {
    hostileMs: chance.between(30_000, 33_000),
    strokeMs: isAlone ? chance.pick([500, 1_000, 2_000]) : chance.pick([500, 1_500, 3_000]),
    flurryChance: chance.pick([0.05, 0.2]),
    thinkMs: chance.pick([400, 1_000, 3_000]),
    readMs: 600,
    calmFactor: 1,
    inspectMs: 4_000,
    whimMs: chance.pick([300, 800]),
    tickMs: TICK_MS,
    checkpointPeriodMs: chance.pick([50, 500, 2_000]),
    retentionPeriodMs: chance.pick([500, 3_000]),
    erasureMs: 4_000,
    snapshotLogBytes: chance.pick([onFiles ? 3_000 : 1_500, 6_000, 20_000, PLENTY]),
    goneAfterMs: chance.pick([1_000, 2_000]),
  };
}

function retentionAgeOf(chance: Chance): number {
  return chance.of(0.15) ? chance.pick([50, 500]) : DAY_MS;
}

/** Picks the alarm rules' wait time. Some runs use six minutes, because a wait of over five minutes is treated differently after an outage. */
function alarmWaitOf(chance: Chance, length: Length): number {
  if (length === "short" || chance.of(0.6)) return 0;
  return chance.of(0.1) ? 360_000 : chance.pick([1_000, 1_000, 3_000]);
}

function roamersOf(chance: Chance): Pick<Profile, "roamers" | "members"> {
  return { roamers: chance.pick([0, 1, 1, 2]), members: chance.pick([0, 0, 0, 2, 3]) };
}

function workOf(chance: Chance, length: Length): Pick<Profile, "workers" | "hasDelays" | "ceilings"> {
  const share = length === "short" ? 0.1 : 0.3;
  return {
    workers: chance.of(share) ? chance.whole(1, 3) : 0,
    hasDelays: chance.of(share),
    ceilings: {
      jobsMax: chance.pick([3, 12, 10_000]),
      delayedMessagesMax: chance.pick([8, 10_000]),
      sharedWindowMax: chance.pick([2, 12, 10_000]),
    },
  };
}

function tracesOf(
  chance: Chance,
  length: Length,
): Pick<Profile, "hasTraces" | "commandedDevices" | "bridgeLoss"> {
  const hasTraces = length === "long" && chance.of(0.7);
  if (!hasTraces) return { hasTraces, commandedDevices: 0, bridgeLoss: "none" };
  const commandedDevices = chance.whole(1, 3);
  return { hasTraces, commandedDevices, bridgeLoss: chance.pick(["none", "outage", "qos0"] as const) };
}

function presenceOf(chance: Chance, mayHaveTabs: boolean): Pick<Profile, "tabs" | "announcesClients"> {
  const hasTabs = mayHaveTabs && chance.of(0.4);
  return { tabs: hasTabs ? chance.whole(2, 6) : 0, announcesClients: hasTabs && chance.of(0.6) };
}

/** Picks the idle periods, which only long runs have. Some last over a minute, because an idle leader appends an entry once a minute. */
function lullsOf(chance: Chance, length: Length): Pick<Profile, "movers" | "writers" | "lulls"> {
  const count = length === "long" && chance.of(0.4) ? chance.whole(1, 3) : 0;
  return {
    movers: length === "long" ? chance.whole(count, 3) : 0,
    writers: length === "long" ? 1 : 0,
    lulls: { count, quietMs: [2_000, 10_000, 58_000, 58_000, 150_000], mishaps: MISHAPS },
  };
}

/** Picks the edge settings. Short runs have no edges, unless a test or a planted bug asks for them. */
function edgesOf(chance: Chance, length: Length, strokeMs: number): Pick<Profile, "hasEdges" | "edges"> {
  return {
    hasEdges: chance.of(0.3) && length === "long",
    edges: {
      apart: chance.whole(1, 3),
      workers: chance.pick([0, 1, 2]),
      strokeMs: strokeMs * chance.pick([0.5, 1, 3]),
      queueBytesMax: chance.pick([200, 2_000, 1 << 20]),
      recentBytesMax: chance.pick([0, 2_000, 1 << 20]),
    },
  };
}

/**
 * Narrows the filter "#" to the topics whose messages have unique ids, which the MQTT clients need for their checks.
 * Presence messages have no id, and the ids of bridged or scheduled messages may repeat.
 */
export function mqttFilterOf({ tabs, hasBridge, hasDelays, hasSchedules }: Profile, filter: string): string {
  return (tabs > 0 || hasBridge || (hasDelays && hasSchedules)) && filter === "#" ? "keep/#" : filter;
}

/** Returns whether backlogs can reach their limit. */
export function hasSmallBacklogs({ sessionBacklogBytes, disks }: Profile): boolean {
  return sessionBacklogBytes < PLENTY || disks !== null;
}

/** Returns whether the cluster is a single node for the whole run. */
export function isAlone({ voters, membershipChance }: Profile): boolean {
  return voters.length === 1 && membershipChance === 0;
}

/** Returns whether retention may remove messages of an existing topic. */
export function mayTrim(profile: Profile): boolean {
  const hasFewBytes = allSettingsOf(profile).some(({ retentionBytes }) => retentionBytes < PLENTY);
  return (
    hasFewBytes ||
    profile.disks !== null ||
    profile.hasJobTopics ||
    profile.topicRetention ||
    profile.hasRules ||
    hasShortAge(profile)
  );
}

export function topicsMaxOf({ hasJobTopics }: Profile): number {
  return hasJobTopics ? 40 : 1_000;
}

/** Whether any member's `--retention-age` empties topics while they are used. */
export function hasShortAge(profile: Profile): boolean {
  return allSettingsOf(profile).some(({ retentionAgeMs }) => retentionAgeMs < DAY_MS);
}

export function retentionSettingsOf(profile: Profile, node: string): RetentionSettings {
  const { retentionAgeMs, retentionBytes, sessionBacklogBytes, memberSettings } = profile;
  return { retentionAgeMs, retentionBytes, sessionBacklogBytes, ...memberSettings[node] };
}

function allSettingsOf(profile: Profile): RetentionSettings[] {
  return [profile, ...Object.keys(profile.memberSettings).map((node) => retentionSettingsOf(profile, node))];
}

/** Gives about half of the nodes their own retention settings. The first two nodes that join later are included. */
function memberSettingsOf(chance: Chance, nodes: Size): Profile["memberSettings"] {
  const settings: Record<string, Partial<RetentionSettings>> = {};
  for (let node = 1; node <= nodes + 2; node += 1) {
    if (chance.of(0.5)) continue;
    settings[node] = {
      retentionAgeMs: chance.pick([500, 5_000, DAY_MS]),
      retentionBytes: chance.pick([2_000, 20_000, PLENTY]),
    };
  }
  return settings;
}

/** Returns the parts of a profile for a run with the default retention settings. It needs the file stores. */
export function defaultRetention(disks: DisksProfile): Partial<Profile> {
  return {
    ...WITHOUT_BACKLOG_READERS,
    disks,
    retentionAgeMs: FOREVER,
    retentionBytes: AUTOMATIC,
    sessionBacklogBytes: AUTOMATIC,
    memberSettings: {},
    pictureBytes: 4_000,
    hasFullDisks: false,
  };
}

function defaultRetentionOf(chance: Chance, { messageSegmentBytes }: FilesProfile): Partial<Profile> {
  if (messageSegmentBytes > 16_000 || chance.of(0.6)) return {};
  const sizes = chance.pick([[100_000], [100_000, 200_000], [200_000, 1_000_000]]);
  return {
    ...defaultRetention({ sizes, limitBytesMin: 3 * messageSegmentBytes, changeMs: 3_000 }),
    offlineSessions: chance.whole(0, 1),
    hasAbandonedQueue: chance.of(0.4),
  };
}

/** Picks the settings that make retention remove many messages. Short runs use them only on request. */
function retentionPressureOf(chance: Chance, nodes: Size): Partial<Profile> {
  const mixed = {
    memberSettings: chance.of(0.3) ? memberSettingsOf(chance, nodes) : {},
    pictureBytes: chance.pick([0, 800, 4_000]),
  };
  if (chance.of(0.9)) return mixed;
  return {
    ...mixed,
    pictureBytes: 4_000,
    offlineSessions: chance.whole(1, 2),
    retentionBytes: chance.pick([2_000, 10_000]),
    sessionBacklogBytes: chance.pick([2_000, 20_000]),
    ...WITHOUT_BACKLOG_READERS,
  };
}

export function profileOf(
  chance: Chance,
  nodes: Size,
  length: Length,
  stores: "either" | "files" | "twins",
): Profile {
  const grows = nodes === 1 && chance.stream("growth").of(GROWING);
  const alone = nodes === 1 && !grows;
  const files = filesProfileOf(chance.stream("files"), stores, length === "short");
  const pace = (length === "short" ? shortPace : longPace)(chance.stream("pace"), alone, files !== null);
  const hasJobTopics = length === "long" && chance.stream("job topics").of(0.15);
  return {
    ...pace,
    voters: Array.from({ length: nodes }, (_, i) => String(i + 1)),
    diskMs: chance.pick([0.2, 1, 4]),
    diskSlowChance: chance.pick([0, 0.01, 0.05]),
    publishers: chance.whole(1, 4),
    subscribers: chance.whole(1, 4),
    clients: chance.whole(0, 3),
    ...roamersOf(chance.stream("roamers")),
    ordersShare: length === "long" && chance.stream("ordered share").of(0.6),
    ...workOf(chance.stream("work"), length),
    ...tracesOf(chance.stream("traces"), length),
    callers: length === "long" && chance.stream("callers").of(0.4) ? 2 : 0,
    // Short runs have no tabs, unless a test or a planted bug asks for them. Nor do runs with job topics, because
    // a rule can protect all of those, and a presence's new topic is then rightly refused.
    ...presenceOf(chance.stream("presence"), length === "long" && !hasJobTopics),
    ...edgesOf(chance.stream("edges"), length, pace.strokeMs),
    ...lullsOf(chance.stream("lulls"), length),
    wrongClocks: chance.stream("clocks").of(0.3) ? "any" : "minority",
    hasOldBuilds: length === "long" && chance.stream("old builds").of(0.25),
    fellsLeadersOnly: false,
    hasBlackHoles: length === "long" && chance.stream("black holes").of(0.3),
    hasSchedules: length === "long" && chance.stream("schedules").of(0.6),
    hasBridge: length === "long" && chance.stream("bridge").of(0.3),
    hasUsers: chance.stream("users").of(length === "short" ? 0.05 : 0.25),
    hasFullDisks: chance.stream("full disks").of(length === "short" ? 0.05 : 0.2),
    packetIds: chance.stream("packet identifiers").pick([31, 65_535]),
    hasTransactions: length === "long" && chance.stream("transactions").of(0.5),
    alarmWaitMs: alarmWaitOf(chance.stream("alarms"), length),
    retentionBytes: chance.of(0.25) ? chance.whole(300, 3_000) : PLENTY,
    topicRetention: chance.stream("topic retention").of(0.15),
    hasRules: length === "long" && chance.stream("retention rules").of(0.3),
    retentionAgeMs: retentionAgeOf(chance.stream("retention age")),
    topicEmptyMs: chance.stream("topic ends").pick([20, 200, 2_000]),
    hasJobTopics,
    applyBytesMax: chance.pick([50, 1_000, 1 << 24]),
    messageBytesMax: chance.pick([100, 2_000, 1 << 20]),
    submit: {
      proposalBytesTarget: chance.pick([80, 1_000, 256 * 1024]),
      proposalsInFlightMax: chance.whole(1, 4),
      submitBytesMax: chance.pick([1_000, 1 << 25]),
      submitCommandsMax: chance.pick([5, 100_000]),
      submitTimeoutMs: chance.pick([1_000, 8_000]),
    },
    fanout: fanoutOf(chance),
    encodeFrames: chance.of(0.25),
    listensFirst: chance.of(0.25),
    cutsAtFarewell: false,
    membershipChance: alone ? 0 : grows ? 0.3 : chance.pick([0, 0.15, 0.3]),
    revertChance: 0.2,
    files,
    sessionBacklogBytes: PLENTY,
    memberSettings: {},
    pictureBytes: 0,
    offlineSessions: 0,
    hasAbandonedQueue: false,
    hasRefusals: length === "long" && chance.stream("refusals").of(0.5),
    disks: null,
    ...(length === "long" && retentionPressureOf(chance.stream("retention pressure"), nodes)),
    ...(length === "long" && files !== null && defaultRetentionOf(chance.stream("default retention"), files)),
  };
}

/** The file sizes and disk fault rates for nodes that use the production file stores. */
export interface FilesProfile {
  readonly logSegmentBytes: number;
  readonly logCacheBytesMax: number;
  readonly messageSegmentBytes: number;
  readonly recentBytesMax: number;
  /** The mean time between two disk faults, or 0 for none. */
  readonly faultMs: number;
  /** The mean time between two corruptions, or 0 for none. */
  readonly corruptionMs: number;
}

/** The fraction of seeds whose nodes use the production file stores. */
const FILES_CHANCE = 0.35;

/** The factor by which disk faults are rarer in a long run. Otherwise the nodes would hardly serve. */
const LONGER = 4;

/** Picks the settings of the file stores, or returns `null` if the run uses in-memory stores. */
function filesProfileOf(
  chance: Chance,
  stores: "either" | "files" | "twins",
  isShort: boolean,
): FilesProfile | null {
  const isChosen = chance.of(FILES_CHANCE);
  if (stores === "twins" || (stores === "either" && !isChosen)) return null;
  return {
    logSegmentBytes: chance.pick([4_096, 8_192, 32_768]),
    logCacheBytesMax: chance.pick([0, 2_000, 1 << 20]),
    messageSegmentBytes: chance.pick([4_000, 16_000, 100_000]),
    recentBytesMax: chance.pick([0, 1_000, 1 << 20]),
    faultMs: chance.pick([0, 150, 500]) * (isShort ? 1 : LONGER),
    corruptionMs: chance.pick([0, 200, 500]) * (isShort ? 1 : LONGER),
  };
}
