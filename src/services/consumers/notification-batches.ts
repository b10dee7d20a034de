/** Groups the waiting jobs of a webhook with a preset into notifications, and tells when each is due. */
import { ALARMS_PREFIX } from "../../base/topic-names/topic-name.ts";
import type { Consumer, ConsumerJob } from "../../state-machine/consumers/consumer-view.ts";
import { ruleOfTopic } from "./notification-text.ts";
import type { ConsumerParts } from "./parts.ts";
import { RuleSchedule, type WaitingTopic } from "./rule-schedule.ts";

/** The maximum total size of the messages that are read for one notification, unless it has only one. */
const BATCH_BYTES_MAX = 8 * 1024 * 1024;

type Machine = ReturnType<ConsumerParts["machine"]>;

/** The jobs of one notification, oldest first. `rule` is "" for messages that are not alarms. */
export interface Batch {
  readonly rule: string;
  readonly schedule: RuleSchedule;
  readonly jobs: readonly ConsumerJob[];
  readonly bytes: number;
  /** The monotonic time from which the notification may be sent. */
  readonly dueMs: number;
}

/** Returns the next notification of each rule that has leased jobs. */
export function batchesOf(
  machine: Machine,
  { open, settings }: Consumer,
  schedules: ReadonlyMap<string, RuleSchedule>,
  nowMs: number,
): Batch[] {
  // Once the webhook has leased its maximum number of messages, it cannot see new alarms of any rule. Send
  // without the usual pauses then, to free some leases.
  const isAtLimit = open.size >= settings.maxOpen;
  return [...jobsByRule(machine, open)].map(([rule, waiting]) => {
    const schedule = schedules.get(rule) ?? new RuleSchedule();
    const fitting = firstThatFit(waiting);
    const skipsPause = (isAtLimit || fitting.length < waiting.length) && !schedule.isBackingOff;
    const plan = skipsPause ? undefined : schedule.plan(waitingTopicsOf(machine, rule, fitting), nowMs);
    const jobs = fitting.filter(({ lane }) => !plan?.heldIds.has(lane));
    const bytes = jobs.reduce((sum, job) => sum + job.bytes, 0);
    return { rule, schedule, jobs, bytes, dueMs: plan?.dueMs ?? nowMs };
  });
}

function jobsByRule({ topics }: Machine, open: Iterable<ConsumerJob>): Map<string, ConsumerJob[]> {
  const byRule = new Map<string, ConsumerJob[]>();
  for (const job of [...open].sort((one, other) => one.position - other.position)) {
    const rule = ruleOfTopic(topics.byId(job.lane)?.name ?? "");
    byRule.getOrInsert(rule, []).push(job);
  }
  return byRule;
}

function firstThatFit(jobs: readonly ConsumerJob[]): readonly ConsumerJob[] {
  let bytes = 0;
  for (const [at, job] of jobs.entries()) {
    bytes += job.bytes;
    if (at > 0 && bytes > BATCH_BYTES_MAX) return jobs.slice(0, at);
  }
  return jobs;
}

/** Returns the state of each topic that has jobs. It asks the alarm rule, so that no message must be read. */
function waitingTopicsOf(machine: Machine, rule: string, jobs: readonly ConsumerJob[]): WaitingTopic[] {
  const newest = new Map(jobs.map(({ lane, position }) => [lane, position]));
  const watches = machine.alarms.get(rule)?.watches;
  return Array.from(newest, ([id, position]) => {
    const { name = "", newestPosition = 0 } = machine.topics.byId(id) ?? {};
    const watch = watches?.get(name.slice(`${ALARMS_PREFIX}${rule}/`.length));
    // A watch is not found if its alarm's topic is named by a hash. Such an alarm is retained while raised.
    const isRaised =
      watch === undefined
        ? rule !== "" && machine.retained.matching([name], 0).length > 0
        : watch.phase === "raised";
    return { id, position, isRaised, isBehind: position < newestPosition };
  });
}
