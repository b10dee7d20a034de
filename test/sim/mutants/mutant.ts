/**
 * A mutant is a bug that is planted by changing lines of the source. It names the rule that it breaks, its
 * edits, and the violation that the simulator must report. Each search text must occur exactly once, so that a code
 * change cannot silently disable a mutant.
 */
import { MISHAPS } from "../idle-periods/mishaps.ts";
import { SHORT_UPGRADE } from "../nodes/upgrade.ts";
import { DAY_MS, type EdgesProfile, PLENTY, type Profile, type Size } from "../profile.ts";
import type { RunOptions } from "../simulation.ts";

export interface Edit {
  /** The path of the file to edit. It is a source file, or in `node_modules/` for the consensus engine. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

/** The mode and the profile of the runs that search for a bug. */
export type Conditions = Pick<RunOptions, "mode" | "profile">;

const PUBLISHERS = { publishers: 3, subscribers: 0, clients: 0, roamers: 0, members: 0 } as const;

/** Returns the conditions for runs whose only clients are publishers, which are three times as fast. `more` overrides the profile. */
function publishersAlone(more: Partial<Profile>): Conditions {
  return { mode: "safety", profile: { ...PUBLISHERS, ...more } };
}

/** In these runs, most faults change the membership. */
export const CHANGING_MEMBERS = publishersAlone({ membershipChance: 0.9, revertChance: 0, files: null });
/** In these runs, the members are upgraded slowly, so that old and new builds serve side by side for seconds. */
export const UPGRADING = publishersAlone({
  ...SHORT_UPGRADE,
  hostileMs: 20_000,
  strokeMs: 8_000,
  files: null,
});
/** In these runs, leaders fail often and each entry is sent separately, so a follower may receive only some of a leader's entries. */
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
/** These runs use the production stores, on disks whose calls often fail. */
export const FAILING_DISKS = publishersAlone({ files: { ...SMALL_FILES, faultMs: 100, corruptionMs: 0 } });
/** These runs use the production stores, on disks that often corrupt data. */
export const DECAYING_DISKS = publishersAlone({ files: { ...SMALL_FILES, faultMs: 0, corruptionMs: 60 } });
/** In these runs, members pause because their disks are full. The log is long enough for them to catch up afterwards. */
export const FULL_DISKS = publishersAlone({
  hasFullDisks: true,
  membershipChance: 0,
  snapshotLogBytes: 1 << 30,
});
/** In these runs, retention empties and removes topics that are still in use. */
export const EMPTIED = publishersAlone({ retentionAgeMs: 50, topicEmptyMs: 20 });
/** These runs have readers, and small segment files that mix topics with different retention, so that segments are rewritten constantly. */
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
/** In these runs, most clients disconnect and reconnect, and their sessions expire. */
export const ROAMERS: Conditions = { profile: { ...PUBLISHERS, publishers: 1, roamers: 4 } };
/** In these runs, most clients are members of one shared subscription. */
export const SHARE_MEMBERS: Conditions = { profile: { ...PUBLISHERS, publishers: 2, members: 3 } };
/** In these runs, clients have so few packet identifiers that the identifier derived from a message's position is often in use. */
export const FEW_PACKET_IDS: Conditions = {
  profile: { publishers: 1, subscribers: 0, clients: 4, packetIds: 31 },
};
/** In these runs, users gain and lose permissions. A short `topicEmptyMs` also speeds up the switch to the newest cluster version. */
export const USERS: Conditions = {
  profile: { ...PUBLISHERS, publishers: 1, hasUsers: true, topicEmptyMs: 20 },
};

const WORK = { ...PUBLISHERS, publishers: 1, workers: 2, topicEmptyMs: 20, files: null } as const;
/** Returns the conditions for runs with consumers, job workers and a webhook endpoint. `more` overrides the profile. */
export function consuming(more: Partial<Profile> = {}): Conditions {
  return { profile: { ...WORK, ...more } };
}
/** Returns the conditions for runs in which publishes are delayed, replaced and cancelled. */
export function delaying(more: Partial<Profile> = {}): Conditions {
  return { profile: { ...WORK, workers: 0, hasDelays: true, ...more } };
}

/** Returns the conditions for runs with a bridge. Their fault phase is longer, because the bridge takes 250 ms to reconnect. */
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

/** Returns the conditions for runs on the production stores in which only retention rules remove messages. */
export function withRules(more: Partial<Profile>): Conditions {
  return publishersAlone({
    hasRules: true,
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

/** Returns the conditions for runs with browser tabs that announce their presence. */
export function withTabs(more: Partial<Profile> = {}): Conditions {
  return { profile: { ...WORK, workers: 0, hasDelays: false, hasUsers: false, tabs: 4, ...more } };
}

/** Returns the conditions for runs with request/reply clients. */
export function calling(more: Partial<Profile> = {}): Conditions {
  return withTabs({ tabs: 0, callers: 2, hostileMs: 2_000, strokeMs: 400, ...more });
}

/** Returns the conditions for runs in which faults often hit the edges and a worker, but rarely the members. */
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

/** Returns the conditions for runs with a very short fault phase, followed by idle periods with the production tick length. */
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
  /** The rule that the bug breaks, and where that rule is documented. */
  readonly rule: string;
  readonly nodes: Size;
  readonly edits: readonly Edit[];
  /** The conditions of the runs that search for the bug. By default, each seed picks its own profile. */
  readonly conditions?: Conditions;
  /** A pattern for the violation message that the bug causes. */
  readonly shows: RegExp;
}

/** Returns an edit list with a single replacement in one file, which is all that most mutants need. */
export function edit(file: string, find: string, replace: string): readonly Edit[] {
  return [{ file, find, replace }];
}
