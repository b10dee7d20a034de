/**
 * A bug made by changing a line of the built program: the rule that it breaks, where, and what the simulator is to say of it. A text that
 * is not found exactly once is an error, so that no mutant stops being one when the code changes.
 */
import { MISHAPS } from "../idle-periods/mishaps.js";
import { DAY_MS, type EdgesProfile, PLENTY, type Profile, type Size } from "../profile.js";
import type { RunOptions } from "../simulation.js";

export interface Edit {
  /** Below `dist/`, or below `node_modules/` for the engine. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

/** The mode and the profile of a hunt's runs. */
export type Conditions = Pick<RunOptions, "mode" | "profile">;

const PUBLISHERS = { publishers: 3, subscribers: 0, clients: 0, roamers: 0, members: 0 } as const;

/** Without the other clients a seed takes a third of the time. `more` overrides the profile. */
function publishersAlone(more: Partial<Profile>): Conditions {
  return { mode: "safety", profile: { ...PUBLISHERS, ...more } };
}

/** Most faults change the membership. */
export const CHANGING_MEMBERS = publishersAlone({ membershipChance: 0.9, revertChance: 0, files: null });
/** Leaders fall, and each entry travels by itself, so that a follower may have a leader's older entry without the next. */
export const ENTRY_BY_ENTRY = publishersAlone({
  messageBytesMax: 1,
  fellsLeadersOnly: true,
  hasFullDisks: false,
  files: null,
});
export const SMALL_FILES = {
  logSegmentBytes: 8_192,
  logCacheBytesMax: 0,
  messageSegmentBytes: 4_000,
  recentBytesMax: 1_000,
};
/** The production stores, on disks whose calls often fail. */
export const FAILING_DISKS = publishersAlone({ files: { ...SMALL_FILES, faultMs: 100, corruptionMs: 0 } });
/** The production stores, on disks whose bytes often change by themselves. */
export const DECAYING_DISKS = publishersAlone({ files: { ...SMALL_FILES, faultMs: 0, corruptionMs: 60 } });
/** Members pause because their disks are full, while the log reaches back far enough to bring them back. */
export const FULL_DISKS = publishersAlone({
  hasFullDisks: true,
  membershipChance: 0,
  snapshotLogBytes: 1 << 30,
});
/** Topics are emptied and end while they are used. */
export const EMPTIED = publishersAlone({ retentionAgeMs: 50, topicEmptyMs: 20 });
/** Readers too, on small files in which topics of different retention meet, so that segments are rewritten all the time. */
export const REWRITTEN: Conditions = {
  profile: {
    ...PUBLISHERS,
    subscribers: 2,
    clients: 1,
    topicRetention: true,
    retentionBytes: 3_000,
    retentionPeriodMs: 50,
    snapshotLogBytes: 12_000,
    files: {
      logSegmentBytes: 8_192,
      logCacheBytesMax: 0,
      messageSegmentBytes: 4_000,
      recentBytesMax: 0,
      faultMs: 500,
      corruptionMs: 0,
    },
  },
};
/** Mostly clients that come and go, and whose sessions expire. */
export const ROAMERS: Conditions = { profile: { ...PUBLISHERS, publishers: 1, roamers: 4 } };
/** Mostly the members of one share. */
export const SHARE_MEMBERS: Conditions = { profile: { ...PUBLISHERS, publishers: 2, members: 3 } };
/** Clients with so few packet identifiers that the one that follows from a position is often taken. */
export const FEW_PACKET_IDS: Conditions = {
  profile: { publishers: 1, subscribers: 0, clients: 4, packetIds: 31 },
};
/** Users whose rights come and go. The behaviour that has users is adopted early, by the period of `topicEmptyMs`. */
export const USERS: Conditions = {
  profile: { ...PUBLISHERS, publishers: 1, hasUsers: true, topicEmptyMs: 20 },
};

const WORK = { ...PUBLISHERS, publishers: 1, workers: 2, topicEmptyMs: 20, files: null } as const;
/** Workers, an endpoint and an operator of consumers. `more` overrides the profile. */
export function consuming(more: Partial<Profile> = {}): Conditions {
  return { profile: { ...WORK, ...more } };
}
/** Publishes that are delayed, replaced and cancelled. */
export function delaying(more: Partial<Profile> = {}): Conditions {
  return { profile: { ...WORK, workers: 0, hasDelays: true, ...more } };
}

/** A bridge and its other broker. It takes a quarter of a second to connect again, so the faults last longer. */
export function bridging(more: Partial<Profile> = {}): Conditions {
  return {
    profile: {
      ...WORK,
      workers: 0,
      hasDelays: false,
      hasBridge: true,
      hostileMs: 3_000,
      strokeMs: 300,
      ...more,
    },
  };
}

/** Retention rules on the production stores, and no other reason to remove a message. */
export function withRules(more: Partial<Profile>): Conditions {
  return publishersAlone({
    hasRules: true,
    hasOldBuilds: false,
    topicRetention: false,
    retentionAgeMs: DAY_MS,
    retentionBytes: PLENTY,
    retentionPeriodMs: 50,
    hostileMs: 2_000,
    strokeMs: 400,
    thinkMs: 40,
    files: { ...SMALL_FILES, faultMs: 0, corruptionMs: 0 },
    ...more,
  });
}

/** Tabs that hold presences. */
export function withTabs(more: Partial<Profile> = {}): Conditions {
  return { profile: { ...WORK, workers: 0, hasDelays: false, hasUsers: false, tabs: 4, ...more } };
}

/** Callers and their responders. */
export function calling(more: Partial<Profile> = {}): Conditions {
  return withTabs({ tabs: 0, callers: 2, hostileMs: 2_000, strokeMs: 400, ...more });
}

/** Edges and a worker, which are struck often, while their members are mostly left alone. */
export function withEdges(more: Partial<Profile> = {}, edges: Partial<EdgesProfile> = {}): Conditions {
  return {
    profile: {
      ...WORK,
      workers: 0,
      hasDelays: false,
      hasUsers: false,
      hasFullDisks: false,
      subscribers: 2,
      tickMs: 25,
      hostileMs: 4_000,
      strokeMs: 1_500,
      thinkMs: 80,
      readMs: 80,
      whimMs: 60,
      snapshotLogBytes: 1_500,
      hasEdges: true,
      edges: { apart: 2, workers: 1, strokeMs: 300, queueBytesMax: 500, recentBytesMax: 1_000, ...edges },
      ...more,
    },
  };
}

/** Hardly any hostile time, and then lulls with the ticks of production. */
export function withLulls(lulls: Partial<Profile["lulls"]>, more: Partial<Profile> = {}): Conditions {
  return withTabs({
    tabs: 1,
    movers: 3,
    writers: 1,
    hasFullDisks: false,
    membershipChance: 0,
    wrongClocks: "minority",
    hostileMs: 1_500,
    strokeMs: 3_000,
    tickMs: 50,
    thinkMs: 400,
    readMs: 600,
    calmFactor: 1,
    whimMs: 300,
    goneAfterMs: 1_000,
    checkpointPeriodMs: 2_000,
    retentionPeriodMs: 3_000,
    topicEmptyMs: 1_000,
    snapshotLogBytes: 20_000,
    lulls: { count: 4, quietMs: [1_000, 20_000], mishaps: MISHAPS, ...lulls },
    ...more,
  });
}

export interface Mutant {
  readonly name: string;
  /** The rule that it breaks, and where that is written. */
  readonly rule: string;
  readonly nodes: Size;
  readonly edits: readonly Edit[];
  /** Without it, each seed draws its own profile. */
  readonly conditions?: Conditions;
  /** What the outside sees of it. */
  readonly shows: RegExp;
}

/** The usual case: one line of one file. */
export function edit(file: string, find: string, replace: string): readonly Edit[] {
  return [{ file, find, replace }];
}
