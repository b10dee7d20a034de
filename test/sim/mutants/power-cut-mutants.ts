/** Deliberate bugs in `--durability acked` and in its recovery after a power cut. The simulator must detect each. */
import { edit, type Mutant } from "./mutant.ts";

const DEFERRABLE = "src/replica/durability/deferrable.ts";
const MACHINE = "src/state-machine";
const LOG = "cluster/log/segment-log.ts";
const RECOVERY = "cluster/log/recovery.ts";
const MEMBER = "src/node/member.ts";
const NO_START = /does not start/;
const REUSED = /names two messages|gets no gap/;

const BUGS: readonly Pick<Mutant, "name" | "edits" | "shows">[] = [
  {
    name: "QoS 1 is acknowledged before the sync",
    edits: edit(DEFERRABLE, "message.qos === 0", "message.qos < 2"),
    shows: /it has QoS 1/,
  },
  {
    name: "an HTTP publish at QoS 0 is not synced",
    edits: edit(DEFERRABLE, " || command.sessionNumber === 0", ""),
    shows: /HTTP response/,
  },
  {
    name: "a job is not synced",
    edits: edit(`${MACHINE}/consumers/rules/feature.ts`, "consumers.hasMatching(topic)", "false"),
    shows: /became a job/,
  },
  {
    name: "an alarm is not synced",
    edits: edit(`${MACHINE}/alarms/rules/feature.ts`, "alarms.mayNotify(topic, it)", "false"),
    shows: /\$alarms/,
  },
  {
    name: "a timer fires with an unsynced entry",
    edits: edit(DEFERRABLE, "dueMs !== 0 &&", "false &&"),
    shows: /\(delayed|\$alarms/,
  },
  {
    name: "a deferred sync comes late",
    edits: edit("src/replica/durability/sync-policy.ts", "after(SYNC_DELAY_MS", "after(2 * SYNC_DELAY_MS"),
    shows: /five seconds old/,
  },
  {
    name: "a checkpoint is ahead of the log",
    edits: edit("src/replica/applying/checkpointer.ts", "await this.#options.syncLog?.();", ""),
    shows: NO_START,
  },
  {
    name: "retention is ahead of the log",
    edits: edit("src/store/retention/reclaimer.ts", "await this.#parts.syncLog();", ""),
    shows: /retention has removed/,
  },
  {
    name: "a new segment begins before the last is synced",
    edits: edit(LOG, "await this.#syncer.sync();\n    const spare", "const spare"),
    shows: NO_START,
  },
  {
    name: "a hole in the unsynced end counts as damage",
    edits: edit(RECOVERY, "later >= 0 && !this.hasUnsyncedMark", "later >= 0"),
    shows: NO_START,
  },
  {
    name: "frames whose sync failed are not written again",
    edits: edit(RECOVERY, "frame.sequence <= this.proven", "true"),
    shows: /does not start|is lost/,
  },
  {
    name: "unsynced.mark is not durable",
    edits: edit(
      "cluster/log/log-syncer.ts",
      'await this.#disk.syncDirectory(this.#directory);\n      this.mark = "own";',
      'this.mark = "own";',
    ),
    shows: new RegExp(`${NO_START.source}|${REUSED.source}`),
  },
  {
    name: "the tag stays after a crash",
    edits: edit(LOG, 'this.#syncer.mark === "inherited"', "false"),
    shows: REUSED,
  },
  {
    name: "timers store messages before the tag changes",
    edits: edit(MEMBER, "markLacksCapacity(payload)", "payload"),
    shows: REUSED,
  },
];

export const POWER_CUTS: readonly Mutant[] = BUGS.map((bug) => ({
  ...bug,
  name: `power cuts: ${bug.name}`,
  rule: "ARCHITECTURE: invariants 1, 2, 4 and 7",
  nodes: 1,
  conditions: { mode: "power-cuts" },
}));
