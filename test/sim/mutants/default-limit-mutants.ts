/** Deliberate bugs in the default retention limits and in full backlogs. The simulator must detect each. */
import { defaultRetention, type Profile } from "../profile.ts";
import { type Conditions, edit, type Mutant, withRules } from "./mutant.ts";

const SIZE_LIMIT = "src/services/retention/size-limit.ts";

/** Returns the conditions for runs with a camera, on shared disks and with the default retention settings. */
export function withDefaults(more: Partial<Profile> = {}): Conditions {
  const settings = defaultRetention({ sizes: [100_000, 200_000], limitBytesMin: 12_000, changeMs: 200 });
  return withRules({
    ...settings,
    hasRules: false,
    publishers: 0,
    hostileMs: 3_000,
    topicEmptyMs: 20,
    ...more,
  });
}

/** In these runs, the camera goes on long after the queue's backlog is full, and nothing else fills the disk. */
export const LONG_FULL = withDefaults({
  hasAbandonedQueue: true,
  disks: { sizes: [400_000], limitBytesMin: 12_000, changeMs: 60_000 },
  pictureBytes: 12_000,
  hostileMs: 10_000,
  strokeMs: 10_000,
  membershipChance: 0,
});

export const DEFAULT_LIMITS: readonly Mutant[] = [
  {
    name: "defaults: the size limit does not grow with the disk",
    rule: "docs/storage/retention.md: the limit is a fifth of the disk",
    nodes: 1,
    conditions: withDefaults({ pictureBytes: 1_500 }),
    edits: edit(SIZE_LIMIT, "const DISK_RATIO = 1 / 5", "const DISK_RATIO = 0"),
    shows: /the default limit has room/,
  },
  {
    name: "defaults: another program makes the history shrink",
    rule: "docs/storage/retention.md: the history never shrinks because another program fills the disk",
    nodes: 1,
    conditions: withDefaults({
      disks: { sizes: [400_000], limitBytesMin: 12_000, changeMs: 200 },
      strokeMs: 2_000,
    }),
    edits: edit(SIZE_LIMIT, "this.#note?.totalBytes ?? 0", "0"),
    shows: /shrinks although nothing was published/,
  },
  {
    name: "defaults: the history grows although free space is short",
    rule: "docs/storage/storage.md: the history stops growing",
    nodes: 1,
    conditions: withDefaults({ disks: { sizes: [400_000], limitBytesMin: 12_000, changeMs: 60_000 } }),
    edits: edit(SIZE_LIMIT, "store.bytes() + freeBytes", "totalBytes"),
    shows: /beyond its default limit/,
  },
  {
    name: "defaults: topics with a rule count against the size limit",
    rule: "docs/storage/retention.md: topics with a rule may fill the disk",
    nodes: 1,
    conditions: withDefaults({ hasRules: true }),
    edits: edit(SIZE_LIMIT, "protected: protectedLimit", "protected: nominal.bytes / 4"),
    shows: /the disk has room/,
  },
  {
    name: "defaults: a consumer that workers pull loses its oldest jobs",
    rule: "docs/storage/retention.md: such a consumer loses nothing",
    nodes: 1,
    conditions: withDefaults({ hasAbandonedQueue: true }),
    edits: edit(
      "src/services/retention/needed-messages.ts",
      "if (isLossless) this.#add(this.#ofLossless,",
      "if (false) this.#add(this.#ofLossless,",
    ),
    shows: /a consumer that workers pull waits for it/,
  },
  {
    name: "defaults, later jobs: a full backlog loses the jobs that it has",
    rule: "docs/storage/retention.md: it keeps the jobs that it has",
    nodes: 1,
    conditions: LONG_FULL,
    edits: edit(
      "src/state-machine/consumers/rules/consumer-commands.ts",
      "jobsThrough: head,",
      "jobsThrough: head - 10,",
    ),
    shows: /a consumer that workers pull waits for it|has lost camera/,
  },
  {
    name: "defaults, later jobs: a full backlog keeps them all",
    rule: "docs/storage/retention.md: later jobs last only as long as their retention",
    nodes: 1,
    conditions: LONG_FULL,
    edits: edit("src/services/retention/needed-messages.ts", "cursor.through !== undefined", "false"),
    shows: /came after the backlog was full/,
  },
  {
    name: "defaults, later jobs: their loss is not counted",
    rule: "docs/storage/retention.md: the consumer counts them as lost",
    nodes: 1,
    conditions: LONG_FULL,
    edits: edit(
      "src/services/retention/backlog-watch.ts",
      "const lost = losses.get(number)",
      "const lost = undefined",
    ),
    shows: /the full backlog has lost/,
  },
  {
    name: "defaults: a full backlog refuses no publish",
    rule: "docs/storage/retention.md: publishes to its topics fail",
    nodes: 1,
    conditions: withDefaults({ hasAbandonedQueue: true }),
    edits: edit("src/state-machine/retention/full-backlogs.ts", "this.size === 0", "true"),
    shows: /takes a message although its backlog is full/,
  },
];
