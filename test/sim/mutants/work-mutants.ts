/** Deliberate bugs in consumers, webhooks, delayed publishes and schedules, each of which the simulator must detect. */
import { consuming, delaying, edit, type Mutant, withLulls } from "./mutant.ts";

const MACHINE = "src/state-machine";
const SERVICE = "src/services/consumers";
const SMALL_WINDOW = { jobsMax: 3, delayedMessagesMax: 8 };

const CONSUMERS: readonly Mutant[] = [
  {
    name: "consumers: a message that finds the table full is passed over",
    rule: "delivery is at least once",
    nodes: 1,
    conditions: consuming({ ceilings: SMALL_WINDOW }),
    edits: edit(
      `${MACHINE}/consumers/consumer-state.ts`,
      "this.cursor = hasCapacity ? position : position - 1;",
      "this.cursor = position;",
    ),
    shows: /lacks the end of|out of order|from a taker that waits/,
  },
  {
    name: "consumers: a fill leaves the cursor one short",
    rule: "what was acknowledged never comes again",
    nodes: 1,
    conditions: consuming({ ceilings: SMALL_WINDOW }),
    edits: edit(
      `${MACHINE}/consumers/consumer-state.ts`,
      "this.cursor = through;",
      "this.cursor = Math.max(after + 1, through - 1);",
    ),
    shows: /again, though it is|twice at a time/,
  },
  {
    name: "consumers: the receipt of an earlier lease counts",
    rule: "a message is leased to one worker",
    nodes: 1,
    conditions: consuming(),
    edits: edit(`${MACHINE}/consumers/job-outcomes.ts`, "job.lease !== lease || ", ""),
    shows: /stale receipt for good/,
  },
  {
    name: "consumers: a lease does not end",
    rule: "a message is offered again after ackWaitSeconds",
    nodes: 1,
    conditions: consuming(),
    edits: edit(`${MACHINE}/consumers/leasing.ts`, "isPushed ? 0 : consumer.leaseEndMs(nowMs)", "0"),
    shows: /stale receipt for good|lacks the end of/,
  },
  {
    name: "consumers: a publish does not wake a waiting pull",
    rule: "the entry that publishes a message also leases it",
    nodes: 1,
    conditions: consuming(),
    edits: edit(
      `${MACHINE}/consumers/consumers.ts`,
      "if (consumer.take(message))",
      "if (consumer.take(message) && consumer.pulls.length === 0)",
    ),
    shows: /from a taker that waits/,
  },
  {
    name: "consumers: one more is open than maxOpen",
    rule: "at most maxOpen messages are open",
    nodes: 1,
    conditions: consuming(),
    edits: edit(
      `${MACHINE}/consumers/leasing.ts`,
      "table.open.size < settings.maxOpen",
      "table.open.size <= settings.maxOpen",
    ),
    shows: /beyond maxOpen/,
  },
  {
    name: "consumers: a job gets an attempt too many",
    rule: "after maxAttempts a message is a dead letter",
    nodes: 1,
    conditions: consuming(),
    edits: edit(
      `${MACHINE}/consumers/job-outcomes.ts`,
      "job.attempt >= consumer.settings.maxAttempts",
      "job.attempt > consumer.settings.maxAttempts",
    ),
    shows: /after its last attempt/,
  },
  {
    name: "consumers: topic order is lost at a restart",
    rule: "with topic order, each topic has one open message",
    nodes: 1,
    conditions: consuming(),
    edits: edit(`${MACHINE}/consumers/consumer-state.ts`, "this.table.setOrder(orderOf(made.settings));", ""),
    shows: /another state|without a lease/,
  },
  {
    name: "consumers: a dead letter leaves its job in the table",
    rule: "a dead letter is written in the entry that moves the cursor",
    nodes: 1,
    conditions: consuming(),
    edits: edit(`${MACHINE}/consumers/rules/consumer-commands.ts`, "consumer.table.remove(job);", ""),
    shows: /one too many|no true dead letter|out of order/,
  },
  {
    name: "consumers: retention does not wait for the jobs in the table",
    rule: "a consumer holds its backlog from retention",
    nodes: 1,
    conditions: consuming({ retentionAgeMs: 50, retentionPeriodMs: 50 }),
    edits: edit(
      `${MACHINE}/consumers/consumer-cursors.ts`,
      "position = Math.min(position, job.position);",
      ";",
    ),
    shows: /which it owes/,
  },
  {
    name: "consumers: a job is delivered after its right was revoked",
    rule: "a consumer reads with the grants of its user",
    nodes: 1,
    conditions: consuming({ hasUsers: true }),
    edits: [
      ...edit(`${SERVICE}/obstacles.ts`, " && consumer.reads(topic.name)", ""),
      ...edit(
        `${MACHINE}/consumers/job-table.ts`,
        "job.isWithheld || this.#waitsInLane(job)",
        "this.#waitsInLane(job)",
      ),
    ],
    shows: /without the right/,
  },
];

const PUSHES: readonly Mutant[] = [
  {
    name: "set aside: jobs that wait fill the window",
    rule: "a job that can run is offered",
    nodes: 1,
    conditions: consuming({ ceilings: SMALL_WINDOW }),
    edits: edit(`${MACHINE}/consumers/consumer-state.ts`, "setsAside ? table.ready.size :", "false ? 0 :"),
    shows: /from a taker that waits/,
  },
  {
    name: "set aside: a bookmark goes after one fill",
    rule: "every message ends done or dead",
    nodes: 1,
    conditions: consuming({ ceilings: SMALL_WINDOW }),
    edits: edit(`${MACHINE}/consumers/consumer-state.ts`, "through < Math.min(newest, this.cursor)", "false"),
    shows: /lacks the end of|out of order|from a taker that waits/,
  },
  {
    name: "set aside: a held job is never probed",
    rule: "every message ends done or dead",
    nodes: 1,
    conditions: consuming(),
    edits: edit(`${MACHINE}/consumers/job-outcomes.ts`, "table.held.first !== undefined", "false"),
    shows: /lacks the end of/,
  },
  {
    name: "pushes: an outage spends attempts",
    rule: "an outage is a backlog, not dead letters",
    nodes: 1,
    conditions: consuming(),
    edits: edit(
      `${SERVICE}/push-run.ts`,
      'else if (outcome?.kind === "down" || outcome?.kind === "gone")',
      'else if (outcome?.kind === "down") await this.#ack(ackOf(lease, "retry")); else if (outcome?.kind === "gone")',
    ),
    shows: /which its endpoint never said/,
  },
  {
    name: "pushes: a change of pusher spends an attempt",
    rule: "only an answer of the endpoint spends an attempt",
    nodes: 3,
    conditions: consuming(),
    edits: edit(
      `${MACHINE}/consumers/rules/consumer-commands.ts`,
      "consumer.disown();\n  consumer.owner = origin;",
      "for (const job of consumer.open) job.attempt += 1; consumer.disown(); consumer.owner = origin;",
    ),
    shows: /as attempt/,
  },
  {
    name: "pushes: a job is pushed again while its push is under way",
    rule: "each open message has one push under way",
    nodes: 1,
    conditions: consuming(),
    edits: edit(
      `${SERVICE}/push-run.ts`,
      ".filter(({ number }) => !this.#busy.has(number))",
      ".filter(({ number }) => !this.#busy.has(number) || (this.#load.pushes === 1 && this.#outages === 0))",
    ),
    shows: /under way twice/,
  },
  {
    name: "pushes: the next of a topic goes while one rests",
    rule: "with topic order, a topic's messages come in order",
    nodes: 1,
    conditions: consuming(),
    edits: edit(
      `${MACHINE}/consumers/job-table.ts`,
      ": lane?.first !== job;",
      ': lane?.first !== job && !(job.isLoose ||= lane?.first.state === "resting");',
    ),
    shows: /out of order/,
  },
  {
    name: "pushes: nothing is tried after an outage",
    rule: "an endpoint that is back gets everything",
    nodes: 1,
    conditions: consuming(),
    edits: edit(`${SERVICE}/push-run.ts`, "this.#cancelPause = null;\n      this.look();", ""),
    shows: /lacks the end of/,
  },
];

const DELAYS: readonly Mutant[] = [
  {
    name: "delays: a publish comes early",
    rule: "a delayed message is never early",
    nodes: 1,
    conditions: delaying(),
    edits: edit(
      `${MACHINE}/delays/rules/delay-commands.ts`,
      "delays.takeDue(throughMs)",
      "delays.takeDue(throughMs + 20)",
    ),
    shows: /appear where/,
  },
  {
    name: "room: the leader does not say that its disk is full",
    rule: "what is due waits for room",
    nodes: 1,
    conditions: delaying({ hasFullDisks: true }),
    edits: edit(
      "src/replica/maintenance/due-message-gate.ts",
      "return markLacksCapacity(payload)",
      "return payload",
    ),
    shows: /every disk is full/,
  },
  {
    name: "room: a will does not wait",
    rule: "what is due waits for room",
    nodes: 1,
    conditions: delaying({ hasFullDisks: true, clients: 2, hostileMs: 3_000 }),
    edits: edit(
      `${MACHINE}/sessions/rules/session-lifecycle.ts`,
      "will.refusal === undefined && mustWait(state, effects)",
      "false",
    ),
    shows: /published without room/,
  },
  {
    name: "delays: a replaced publish still comes",
    rule: "the same topic and key replace a waiting message",
    nodes: 1,
    conditions: delaying(),
    edits: edit(`${MACHINE}/delays/delays.ts`, "this.remove(replaced);", ";"),
    shows: /appear where/,
  },
  {
    name: "delays: a publish that has come stays in the checkpoint",
    rule: "a delayed message gets its position exactly once",
    nodes: 1,
    conditions: delaying(),
    edits: edit(`${MACHINE}/delays/delays.ts`, "this.#removed.push(waiting.number);", ";"),
    shows: /another state|a second time|was seen before|two delayed publishes/,
  },
  {
    name: "delays: a checkpoint leaves out what waits",
    rule: "a delayed message is durable when it is acknowledged",
    nodes: 3,
    conditions: delaying(),
    edits: edit(`${MACHINE}/delays/delays.ts`, "this.#added.push(waiting);", ""),
    shows: /another state|was seen before|was due/,
  },
  {
    name: "delays: the leader does not tick for a due publish",
    rule: "a delayed message is published when it is due",
    nodes: 1,
    conditions: delaying(),
    edits: edit(`${MACHINE}/machine.ts`, "active.nextDueMs(hasCapacity)", "active.nextDueMs(false)"),
    shows: /comes by itself/,
  },
  {
    name: "delays: the right is not checked when the time has come",
    rule: "rights are checked both times",
    nodes: 1,
    conditions: delaying({ hasUsers: true }),
    edits: edit(
      `${MACHINE}/delays/rules/delay-commands.ts`,
      "!waiting.isAuthorized(state.access, identity, clientId)",
      "false",
    ),
    shows: /appear where/,
  },
];

const SCHEDULES: readonly Mutant[] = [
  {
    name: "schedules: an occurrence that two leaders proposed comes twice",
    rule: "each occurrence is published once",
    nodes: 3,
    conditions: delaying({ hasSchedules: true }),
    // Both checks must be removed, because either is enough to reject a repeated proposal.
    edits: [
      ...edit(`${MACHINE}/delays/rules/recur.ts`, "waiting.dueMs !== dueMs", "false"),
      ...edit(`${MACHINE}/delays/rules/recur.ts`, "waiting.dueMs > state.timeMs", "false"),
    ],
    shows: /appear where/,
  },
  {
    name: "schedules: a period counts from the publish",
    rule: "a period does not drift",
    nodes: 1,
    conditions: delaying({ hasSchedules: true }),
    edits: edit(`${MACHINE}/delays/rules/recur.ts`, "nextOnGrid(dueMs, everyMs, timeMs)", "timeMs + everyMs"),
    shows: /appear where|is due at/,
  },
  {
    name: "schedules: a period cannot pass over the times that it missed",
    rule: "one late message follows an outage",
    nodes: 1,
    conditions: delaying({ hasSchedules: true }),
    edits: edit(`${MACHINE}/delays/rules/recur.ts`, "nextOnGrid(dueMs, everyMs, timeMs)", "dueMs + everyMs"),
    shows: /appear where|is due at/,
  },
  {
    name: "schedules: registering again starts the period anew",
    rule: "the same schedule keeps its next occurrence",
    nodes: 1,
    conditions: delaying({ hasSchedules: true }),
    edits: edit(`${MACHINE}/delays/schedule-times.ts`, "before.startMs === schedule.startMs", "false"),
    shows: /is due at/,
  },
  {
    name: "schedules: a checkpoint keeps an occurrence that has come",
    rule: "each occurrence is published once",
    nodes: 1,
    conditions: delaying({ hasSchedules: true }),
    edits: edit(`${MACHINE}/delays/delays.ts`, "waiting.isChanged = false;", ";"),
    shows: /another state|was seen before/,
  },
  {
    name: "schedules: the leader skips a time of a cron expression",
    rule: "no occurrence is dropped",
    nodes: 1,
    conditions: delaying({ hasSchedules: true }),
    edits: edit("src/services/schedules/schedule-keeper.ts", "nowMs + offsetMs)", "nowMs + offsetMs + 1000)"),
    shows: /goes on at/,
  },
  {
    name: "schedules: late occurrences go by their first missed time",
    rule: "late occurrences go by their last missed time",
    nodes: 1,
    conditions: withLulls(
      { mishaps: ["outage"], quietMs: [1_000] },
      { hasDelays: true, hasSchedules: true, tabs: 0 },
    ),
    edits: edit(
      `${MACHINE}/delays/rules/recur.ts`,
      "one.lastMs - other.lastMs",
      "one.waiting.dueMs - other.waiting.dueMs",
    ),
    shows: /appear where/,
  },
  {
    name: "schedules: a new schedule does not wake the leader",
    rule: "an occurrence is published when it is due",
    nodes: 1,
    conditions: delaying({ hasSchedules: true }),
    edits: edit("src/node/maintenance.ts", "schedules.wake();", ""),
    shows: /comes by itself/,
  },
];

export const WORK: readonly Mutant[] = [...CONSUMERS, ...PUSHES, ...DELAYS, ...SCHEDULES];
