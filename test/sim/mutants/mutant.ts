/**
 * A bug made by changing a line of the built program: the rule that it breaks, where, and what the simulator is to say of it. A text that
 * is not found exactly once is an error, so that no mutant stops being one when the code changes.
 */
import type { Length, Profile, Size } from "../profile.js";
import type { RunOptions } from "../simulation.js";

export interface Edit {
  /** Below `dist/`, or below `node_modules/` for the engine. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

/** Of the runs of a hunt. */
export type Conditions = Pick<RunOptions, "mode" | "profile">;

const PUBLISHERS = { publishers: 3, subscribers: 0, clients: 0, roamers: 0, members: 0 } as const;

/**
 * Of histories that part it is enough that something is published: without other clients a seed takes a third of the time. `more` of the
 * profile is set besides.
 */
function publishersAlone(more: Partial<Profile>): Conditions {
  return { mode: "safety", profile: { ...PUBLISHERS, ...more } };
}

/** Nobody but publishers. */
export const PUBLISHERS_ALONE = publishersAlone({});
/** And disks change by themselves, all the time. */
export const FORGETFUL_DISKS = publishersAlone({
  files: {
    logSegmentBytes: 8_192,
    logCacheBytesMax: 0,
    messageSegmentBytes: 16_000,
    recentBytesMax: 1_000,
    faultMs: 0,
    corruptionMs: 60,
  },
});
/** And each entry travels in a message of its own, among the same nodes: one may have an older entry of a leader's, and not the next. */
export const ENTRY_BY_ENTRY = publishersAlone({ messageBytesMax: 1, membershipChance: 0 });
/** And members pause for lack of room, while the log reaches back far enough to bring them back. */
export const FULL_DISKS = publishersAlone({
  hasFullDisks: true,
  membershipChance: 0,
  snapshotLogBytes: 1 << 30,
});
/** And topics are emptied and end while they are used. */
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
/** And a group of one node grows: what its only voter has is committed, and others hear of it. */
export const SOLE_VOTER = publishersAlone({ membershipChance: 0.5 });
/** Hardly anybody but a few clients with sessions of their own, who come and go: what is retained is replaced while they have it. */
export const ROAMERS: Conditions = {
  profile: { ...PUBLISHERS, publishers: 1, roamers: 4 },
};
/** One node and others that come and go; the power of all goes as soon as one has heard that it was taken out. */
export const FAREWELLS: Conditions = {
  profile: {
    ...PUBLISHERS,
    publishers: 1,
    membershipChance: 0.9,
    hostileMs: 5_000,
    strokeMs: 300,
    thinkMs: 500,
    files: null,
    // A removed node must hear of it before the leader's next write is done: quick redials, slow disks.
    tickMs: 10,
    diskMs: 4,
    diskSlowChance: 0.2,
    cutsAtFarewell: true,
  },
};

/** Users whose rights come and go. The behaviour that has users is adopted early, by the period of `topicEmptyMs`. */
export const USERS: Conditions = {
  profile: { ...PUBLISHERS, publishers: 1, hasUsers: true, topicEmptyMs: 20 },
};

export interface Mutant {
  readonly name: string;
  /** Whose rule, and which. */
  readonly rule: string;
  readonly nodes: Size;
  readonly length: Length;
  readonly edits: readonly Edit[];
  /** How the seeds are run, where that is not as usual. */
  readonly conditions?: Conditions;
  /** What the outside sees of it. */
  readonly shows: RegExp;
  /** The hunt begins with this one: close to where it shows, where that takes many seeds. */
  readonly firstSeed: number;
  /** It shows within this many seeds. */
  readonly seedsMax: number;
}

/** What most mutants have in common. */
export function mutant(
  given: Pick<Mutant, "name" | "rule" | "nodes" | "edits" | "shows"> & Partial<Mutant>,
): Mutant {
  return { length: "short", firstSeed: 1, seedsMax: 400, ...given };
}

/** The usual case: one line of one file. */
export function edit(file: string, find: string, replace: string): readonly Edit[] {
  return [{ file, find, replace }];
}
