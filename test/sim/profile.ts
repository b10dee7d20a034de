/** What a seed decides before the first event: how large, how fast, how hostile. */

import type { FanoutLimits } from "../../src/topics/registry.js";
import type { Chance } from "./chance.js";
import { MISHAPS, type Mishap } from "./lull/mishaps.js";

export interface Profile {
  readonly voters: readonly string[];
  /** Hostile for this long; then everything has to come right. */
  readonly hostileMs: number;
  /** Between two strokes of the nemesis, in the mean. */
  readonly strokeMs: number;
  /** Of the strokes, how many begin a flurry: several, close together. */
  readonly flurryChance: number;
  readonly diskMs: number;
  readonly diskSlowChance: number;
  readonly publishers: number;
  readonly subscribers: number;
  /** Clients of MQTT with a session that never ends. */
  readonly clients: number;
  /** Clients of MQTT whose sessions end, with subscriptions of their own. */
  readonly roamers: number;
  /** And those that are in one share. */
  readonly members: number;
  /** Publishers that give up and go on elsewhere: over MQTT, and without a session. */
  readonly movers: number;
  readonly writers: number;
  /** How many lulls follow the hostile time. Each is quiet for up to one of these times, and ends in one of these mishaps. */
  readonly lulls: {
    readonly count: number;
    readonly quietMs: readonly number[];
    readonly mishaps: readonly Mishap[];
  };
  /** Of the voters. Durations are true only while the clocks of a majority are right. */
  readonly wrongClocks: "minority" | "any";
  /** Whether founders may begin with a build of the first behaviour or of the one before the newest. */
  readonly hasOldBuilds?: boolean;
  /** Whether every stroke makes leaders fall one after another. */
  readonly fellsLeadersOnly: boolean;
  /** Workers that pull. With any, an operator manages consumers, of which some are pushed. */
  readonly workers: number;
  /** Whether there is a bridge to another broker, in both directions. */
  readonly hasBridge: boolean;
  /** Whether publishes are delayed. */
  readonly hasDelays: boolean;
  /** Callers that wait for replies, each with a responder. */
  readonly callers: number;
  /** With `hasDelays`: whether some of them repeat. */
  readonly hasSchedules: boolean;
  /** About how many tabs hold presences at a time. */
  readonly tabs: number;
  /** Whether `$clients/` is turned on, and now and then off again. Only with tabs. */
  readonly announcesClients: boolean;
  /** With a small `jobsMax`, consumers switch all the time between taking publishes at once and being filled by the leader. */
  readonly ceilings: { readonly jobsMax: number; readonly delayedMessagesMax: number };
  /** Whether values are edited, and workers publish, in transactions. Short runs have them only where a test or a hunt asks. */
  readonly hasTransactions: boolean;
  /** The shortest wait of the alarm rules; 0 for a run without alarms. Short runs have them only where a test or a hunt asks. */
  readonly alarmWaitMs: number;
  /** Whether the cluster is closed, with users whose rights come and go. The other clients then work by grants to `@anonymous`. */
  readonly hasUsers: boolean;
  /** Whether clients are also served by edges and workers. */
  readonly hasEdges: boolean;
  readonly edges: EdgesProfile;
  /** Whether disks run out of room, so that members pause. */
  readonly hasFullDisks: boolean;
  /** Packet identifiers that deliveries have: few of them collide all the time. */
  readonly packetIds: number;
  /** Between two commands of one publisher. */
  readonly thinkMs: number;
  /** Between two reads. */
  readonly readMs: number;
  /** Both take so many times as long when the last fault is over: until all is well again there is little to be seen in them. */
  readonly calmFactor: number;
  /** Between two looks at a node's store and state while it works. */
  readonly inspectMs: number;
  /** Between two whims of a client or a subscriber. */
  readonly whimMs: number;
  readonly tickMs: number;
  readonly checkpointPeriodMs: number;
  readonly retentionPeriodMs: number;
  /** From a deletion to its erasure. */
  readonly erasureMs: number;
  readonly retentionBytes: number;
  /** A day, or so short that topics are emptied while they are used: then some are used that nothing but a publish makes. */
  readonly retentionAgeMs: number;
  /** Only offline sessions expect to lose messages, so a run with a small limit has no other persistent ones. */
  readonly sessionBacklogBytes: number;
  /** By node id, the settings that differ from the three above. */
  readonly memberSettings: Readonly<Record<string, Partial<RetentionSettings>>>;
  /** The largest payload of the camera; 0 for a run without one. */
  readonly pictureBytes: number;
  /** Persistent sessions that never reconnect. Only without users. */
  readonly offlineSessions: number;
  /** Whether topics are given a retention of their own while they are used. */
  readonly topicRetention: boolean;
  /** Whether retention rules are set and removed. Short runs have them only where a test or a hunt asks. */
  readonly hasRules: boolean;
  /** How long a topic has to be empty before it ends. */
  readonly topicEmptyMs: number;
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
  /** Whether peers' messages go through their codec. */
  readonly encodeFrames: boolean;
  /** Whether nodes listen to peers before they have looked at their logs. */
  readonly listensFirst: boolean;
  /** When a silent node counts as gone. */
  readonly goneAfterMs: number;
  /** Of the nemesis's strokes, how many are at the membership. */
  readonly membershipChance: number;
  /** The fraction of the membership faults that revert a member to a copy, while the cluster can afford that. */
  readonly revertChance: number;
  /** Whether the power of all others goes as soon as one has heard that it was taken out: what it was told has to be on their disks. */
  readonly cutsAtFarewell: boolean;
  /** Of the stores of production; `null` where nodes run on their twins. */
  readonly files: FilesProfile | null;
}

export type RetentionSettings = Pick<Profile, "retentionAgeMs" | "retentionBytes" | "sessionBacklogBytes">;

export interface EdgesProfile {
  /** Edges on machines of their own. */
  readonly apart: number;
  /** The nodes with an id up to this one have a worker each. */
  readonly workers: number;
  /** Between two strokes at the edges, in the mean. */
  readonly strokeMs: number;
  readonly queueBytesMax: number;
  readonly recentBytesMax: number;
}

export const DAY_MS = 86_400_000;
/** More than a run comes to. */
export const PLENTY = 1 << 30;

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

/** Voters that a group begins with. */
export type Size = 1 | 3 | 5;
/**
 * `short`: a few seconds in which everything follows closely on everything else, ticks of 10 ms among it. `long`: half a minute with the
 * ticks and elections of production, where what takes its time has it; strokes come one by one or in flurries.
 */
export type Length = "short" | "long";

/** How closely things follow each other. */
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

/** Of the groups that begin with one node, how many get others. */
const GROWING = 0.25;

/** As in production: an election takes 500 to 1000 ms. */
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
    // Where a snapshot is many files it takes a newcomer longer: the log has to reach back as far.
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

/** A wait of up to five minutes begins anew after an outage. Only a longer one shows whether the outage itself was counted. */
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
    ceilings: { jobsMax: chance.pick([3, 12, 10_000]), delayedMessagesMax: chance.pick([8, 10_000]) },
  };
}

/** Short runs have tabs only where a test or a hunt asks for them. */
function presenceOf(chance: Chance, length: Length): Pick<Profile, "tabs" | "announcesClients"> {
  const hasTabs = length === "long" && chance.of(0.4);
  return { tabs: hasTabs ? chance.whole(2, 6) : 0, announcesClients: hasTabs && chance.of(0.6) };
}

/** Short runs have these only where a test or a hunt asks for them. A leader logs the time once a minute, and the longest lulls outlast that. */
function lullsOf(chance: Chance, length: Length): Pick<Profile, "movers" | "writers" | "lulls"> {
  const count = length === "long" && chance.of(0.4) ? chance.whole(1, 3) : 0;
  return {
    movers: length === "long" ? chance.whole(count, 3) : 0,
    writers: length === "long" ? 1 : 0,
    lulls: { count, quietMs: [2_000, 10_000, 58_000, 58_000, 150_000], mishaps: MISHAPS },
  };
}

/** Short runs have edges only where a test or a hunt asks for them. */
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
 * An MQTT client knows a message by its identity. The messages of presences have none, and those of a bridge or a schedule may be stored twice,
 * so it does not ask for them.
 */
export function mqttFilterOf({ tabs, hasBridge, hasDelays, hasSchedules }: Profile, filter: string): string {
  return (tabs > 0 || hasBridge || (hasDelays && hasSchedules)) && filter === "#" ? "keep/#" : filter;
}

/** Whether the group is one node, and stays so. */
export function isAlone({ voters, membershipChance }: Profile): boolean {
  return voters.length === 1 && membershipChance === 0;
}

/** Whether retention may drop something of a topic that there is. */
export function mayTrim(profile: Profile): boolean {
  const hasFewBytes = allSettingsOf(profile).some(({ retentionBytes }) => retentionBytes < PLENTY);
  return hasFewBytes || profile.topicRetention || profile.hasRules || hasShortAge(profile);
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

/** Gives about half of the founders, and of the first two nodes that join, settings of their own. */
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

/** The conditions under which retention could remove too much. Short runs have them only where a test asks. */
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
    clients: 0,
    roamers: 0,
    members: 0,
    workers: 0,
    hasBridge: false,
    hasUsers: false,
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
  return {
    ...pace,
    voters: Array.from({ length: nodes }, (_, i) => String(i + 1)),
    diskMs: chance.pick([0.2, 1, 4]),
    diskSlowChance: chance.pick([0, 0.01, 0.05]),
    publishers: chance.whole(1, 4),
    subscribers: chance.whole(1, 4),
    clients: chance.whole(0, 3),
    ...roamersOf(chance.stream("roamers")),
    ...workOf(chance.stream("work"), length),
    callers: length === "long" && chance.stream("callers").of(0.4) ? 2 : 0,
    ...presenceOf(chance.stream("presence"), length),
    ...edgesOf(chance.stream("edges"), length, pace.strokeMs),
    ...lullsOf(chance.stream("lulls"), length),
    wrongClocks: chance.stream("clocks").of(0.3) ? "any" : "minority",
    fellsLeadersOnly: false,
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
    ...(length === "long" && retentionPressureOf(chance.stream("retention pressure"), nodes)),
  };
}

/** For nodes that run the stores of production: how small their files are, and what goes wrong with them. */
export interface FilesProfile {
  readonly logSegmentBytes: number;
  readonly logCacheBytesMax: number;
  readonly messageSegmentBytes: number;
  readonly recentBytesMax: number;
  /** Of the nemesis's strokes at disks, in the mean one comes in so many milliseconds; 0: none. */
  readonly faultMs: number;
  /** The same of bytes that change by themselves. */
  readonly corruptionMs: number;
}

/** Seeds of which the nodes run the stores of production. */
const FILES_CHANCE = 0.35;

/** In a long run strokes come so many times more rarely: else nodes would hardly serve. */
const LONGER = 4;

/** `null` where nodes have the twins. */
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
