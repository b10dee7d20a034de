/**
 * Checks the eviction of idle topics. When a process chooses some, it must be short of topics, and must choose
 * idle and unprotected topics in the documented order. It may reject a new topic only if none is idle.
 *
 * The facts about topics come from the log model. The audit judges only the clear cases: it knows only the
 * branch of the jobs, and not how long a process keeps its list of idle topics.
 */
import type { EmptyTopic, Envelope } from "../../../src/state-machine/command.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import type { World } from "../world/world.ts";
import { JOBS, PROTECTIONS } from "./job-topics.ts";
import { type Cursor, type LogModel, type Message, matches, messagesBetween, ruleOf } from "./log-model.ts";

const JOB = new RegExp(`^${JOBS}\\d+$`);
/** Topics whose span is below this go in the order of their last messages. */
const BRIEF_MS = 1_000;
/** More jobs than this are certain to form one branch. */
const BRANCH_MIN = 10;
/** How much a list of idle topics may lag behind the clock. */
const SLACK_MS = 200;
const DAY_MS = 86_400_000;

/** A process at the moment when it evicts or rejects. */
export interface Moment {
  readonly name: string;
  readonly machine: Machine;
  readonly nowMs: number;
  /** The commands that the process has submitted but not applied. Each may create a topic. */
  readonly pending: number;
  /** The ids of the topics that the process is already evicting. */
  readonly leaving: ReadonlySet<number>;
  readonly cursors: readonly Cursor[];
}

export class EvictionAudit {
  readonly #world: World;
  readonly #log: LogModel;
  readonly #topicsMax: number;
  /** By topic id, the position of its newest message when a process last asked for its eviction. */
  readonly #asked = new Map<number, number>();

  constructor(world: World, log: LogModel, topicsMax: number) {
    this.#world = world;
    this.#log = log;
    this.#topicsMax = topicsMax;
  }

  /** Returns whether a process has asked to evict the topic, at the time when it had its last message. */
  isEvicted(topicId: number): boolean {
    const asked = this.#asked.get(topicId);
    return asked !== undefined && asked === this.#log.topics.get(topicId)?.messages.at(-1)?.position;
  }

  /** Checks the protections of a topic that a log entry has evicted. Only `evict-topics` checks all of them. */
  evicted(topicId: number, { commands }: Envelope, index: number): void {
    this.#world.counts["topics evicted"] += 1;
    const isChecked = commands.every(({ kind }) => kind !== "end-topics" && kind !== "set-retention");
    const { name, messages } = this.#log.topics.get(topicId)!;
    const protection = this.#protection(name, messages, index);
    if (isChecked && protection !== null) this.#fail(`${name} is evicted, although ${protection}`);
  }

  /** Records the topics whose eviction a process has submitted. */
  asks(listed: readonly EmptyTopic[]): void {
    for (const { id, newestPosition } of listed) this.#asked.set(id, newestPosition);
  }

  /** Checks the topics that a process has chosen to evict. */
  chooses(moment: Moment, listed: readonly EmptyTopic[]): void {
    const { name: process, machine, nowMs, pending } = moment;
    const count = Math.max(machine.topics.countIn("topics"), machine.topics.countIn("systemTopics"));
    // With several users, a quota is reached before the limit.
    const countMin = (machine.access.hasSeveralUsers ? 0.8 : 1) * this.#topicsMax;
    // A transaction, or a session with a will message, needs several topics at once.
    if (count + machine.topics.expectedCount + 2 * pending + 4 < countMin)
      this.#fail(`${process} evicts with ${count} of ${this.#topicsMax} topics`);
    const spared = this.#clearlyIdle(moment).filter((it) => !listed.some(({ id }) => id === it.id));
    const others = [...machine.topics.all()].filter(({ name }) => !JOB.test(name)).length;
    const jobsDominate = !machine.access.hasSeveralUsers && spared.length > Math.max(BRANCH_MIN, others);
    for (const { id, newestPosition } of listed) {
      const { name, user } = machine.topics.byId(id)!;
      const { messages, spanMs, lastMs } = this.#factsOf(id, machine);
      const protection =
        this.#protection(name, messages, machine.appliedIndex) ?? backlogOf(machine, name, messages);
      if (protection !== null) this.#fail(`${process} evicts ${name}, although ${protection}`);
      // A topic whose last message retention has removed may rank as if it had been used once.
      if (machine.topics.byId(id)?.writtenAtMs !== lastMs) continue;
      if (nowMs - lastMs + SLACK_MS < Math.min(2 * spanMs, DAY_MS))
        this.#fail(`${process} evicts ${name}, which is in use`);
      const earlier = spared.find((it) =>
        JOB.test(name) ? it.user === user && it.newestPosition < newestPosition : jobsDominate,
      );
      if (earlier !== undefined) this.#fail(`${process} evicts ${name} before ${earlier.name}`);
    }
  }

  /** Checks a process that has rejected a job's topic because of the limit. */
  rejects(moment: Moment): void {
    const { name, machine, pending } = moment;
    this.#world.counts["topics refused"] += 1;
    if (machine.access.hasSeveralUsers) return;
    const lacking = machine.topics.countIn("topics") + 2 * pending + 1 - this.#topicsMax;
    const idle = this.#clearlyIdle(moment);
    if (idle.length >= Math.max(1, lacking))
      this.#fail(`${name} refuses a topic, although ${idle[0]?.name} is idle`);
  }

  /** Returns the jobs' topics that are idle, unprotected and written for the shortest span beyond doubt, oldest first. */
  #clearlyIdle({ machine, nowMs, leaving, cursors }: Moment) {
    const quiet = [...machine.topics.all()].filter(({ id, name, writtenAtMs, newestPosition }) => {
      if (!JOB.test(name) || leaving.has(id)) return false;
      const { messages, spanMs, lastMs } = this.#factsOf(id, machine);
      const isNeeded = cursors.some(({ filter, above }) => above < newestPosition && matches(filter, name));
      const isQuiet = writtenAtMs !== 0 && spanMs < BRIEF_MS && nowMs - lastMs >= 2 * spanMs + SLACK_MS;
      return isQuiet && !isNeeded && this.#protection(name, messages, machine.appliedIndex) === null;
    });
    return quiet.sort((a, b) => a.newestPosition - b.newestPosition);
  }

  #factsOf(topicId: number, machine: Machine) {
    const messages = messagesBetween(this.#log.topics.get(topicId)!, 0, machine.head);
    const lastMs = messages.at(-1)!.timestampMs;
    return { messages, lastMs, spanMs: lastMs - messages[0]!.timestampMs };
  }

  /** Says what protects a topic after the log entry at `index`, or returns `null`. */
  #protection(name: string, messages: readonly Message[], index: number): string | null {
    const mark = PROTECTIONS.find((it) => name.startsWith(JOBS) && name.endsWith(`/${it}`));
    if (mark !== undefined) return `it is ${mark}`;
    const policy = this.#log.policiesBetween(index, index)[0]!;
    if (ruleOf(policy, name) !== undefined) return "it has a rule";
    if (policy.own.has(name)) return "it has its own retention";
    const reliable = messages.filter(({ qos }) => qos > 0);
    return isAwaited(this.#log.offlineCursors, name, reliable) ? "an offline session needs it" : null;
  }

  #fail(text: string): void {
    this.#world.fail(`idle topics: ${text}`);
  }
}

function isAwaited(cursors: readonly Cursor[], name: string, messages: readonly Message[]): boolean {
  const newest = messages.at(-1)?.position ?? 0;
  return cursors.some(({ filter, above }) => above < newest && matches(filter, name));
}

function backlogOf(
  { shares, consumers }: Machine,
  name: string,
  messages: readonly Message[],
): string | null {
  const cursorsOf = (readers: typeof shares | typeof consumers): Cursor[] =>
    Array.from(readers.cursors(), ({ filter, position }) => ({ filter, above: position - 1 }));
  if (isAwaited(cursorsOf(consumers), name, messages)) return "a consumer needs it";
  const reliable = messages.filter(({ qos }) => qos > 0);
  return isAwaited(cursorsOf(shares), name, reliable) ? "a shared subscription needs it" : null;
}
