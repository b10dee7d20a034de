/** The clients of the mode `groups`, and the steps that the phases after the faults take with them. */
import type { Command } from "../../../src/state-machine/command.ts";
import type { Life } from "../nodes/life.ts";
import type { World } from "../world/world.ts";
import { Devices } from "./devices.ts";
import type { Context, GroupLog, Reading } from "./observations.ts";
import { Operator } from "./operator.ts";
import { nameOf, topicsOf } from "./plan.ts";
import { GroupRules } from "./rules.ts";
import { Worker } from "./worker.ts";

/** How long a step may take. A backlog of suspects takes the longest, because each is sent alone. */
const PATIENCE_MS = 40_000;
const ASK_MS = 50;
const RETRY_MS = 250;
const ACKNOWLEDGED_MS = 1_000;
const TRICKLE_MS = 150;
/** How long the steady device publishes, and how long it pauses, while the groups settle. */
const SPELL_MS = 3_000;

export class Stage {
  readonly context: Context;
  readonly world: World;
  readonly workers: Worker[];
  readonly devices: Devices;
  readonly operator: Operator;
  /** Whether each root gets a good reading now and then. Without other traffic, poison is rightly never set aside. */
  isTrickling = false;
  #trickledMs = 0;

  constructor(context: Context) {
    const { plan, seen, setting } = context;
    this.context = context;
    this.world = setting.world;
    for (const group of plan.groups) seen.add(group, plan.workers);
    this.workers = plan.workers.map((worker) => new Worker(worker, context));
    this.devices = new Devices(context);
    this.operator = new Operator(context, this.workers);
    this.#trickle();
  }

  get logs(): GroupLog[] {
    return [...this.context.seen.groups.values()];
  }

  rulesOf(log: GroupLog): GroupRules {
    return new GroupRules(this.context, log);
  }

  /**
   * Runs until `lacks` returns `null`. Otherwise the run fails with the text that it returns. The timeout starts
   * again whenever `left`, the amount of remaining work, reaches a new minimum.
   */
  async until(lacks: () => string | null, left: () => number = () => 0): Promise<void> {
    const { world } = this;
    let endMs = world.nowMs + PATIENCE_MS;
    let leftMin = left();
    while (world.violation === null && lacks() !== null) {
      if (left() < leftMin) [leftMin, endMs] = [left(), world.nowMs + PATIENCE_MS];
      if (world.nowMs >= endMs) world.fail(`groups, ${lacks()}`);
      await this.sleep(ASK_MS);
    }
  }

  async sleep(ms: number): Promise<void> {
    await this.world.runUntil(this.world.nowMs + ms);
  }

  /** Submits the command, and repeats it until `isDone` is true or the command has succeeded. */
  insist(command: Command, onDone: () => void, isDone: () => boolean = () => false): void {
    let hasSucceeded = false;
    const attempt = (): void => {
      if (hasSucceeded) return;
      if (isDone()) {
        onDone();
        return;
      }
      const life = this.context.door();
      life?.submit(command, ({ kind }) => {
        if (hasSucceeded || kind === "failed") return;
        hasSucceeded = true;
        onDone();
      });
      this.world.after(life === null ? ASK_MS : RETRY_MS, attempt);
    };
    attempt();
  }

  /** Submits the command that `commandAt` returns for a process, and waits until it has succeeded. It is repeated only after a refusal. */
  async command(what: string, commandAt: (life: Life) => Command | null): Promise<void> {
    let state = "refused";
    await this.until(() => {
      const life = state === "done" || state === "unanswered" ? null : this.context.door();
      const command = life && commandAt(life);
      if (life !== null && command !== null) {
        state = "unanswered";
        this.world.tell("op", JSON.stringify(command));
        life.submit(command, (result) => {
          state = result.kind === "failed" ? result.code : "done";
        });
      }
      return state === "done" ? null : `operator: cannot ${what}: ${state}`;
    });
  }

  /** Publishes a reading to each of the topics in turn, and returns those that were acknowledged. */
  async publish(topics: readonly string[], count: number, traits: Partial<Reading> = {}): Promise<Reading[]> {
    const readings: Reading[] = [];
    for (let at = 0; at < count; at += 1) {
      readings.push(this.devices.publish(topics[at % topics.length]!, traits));
      if (at % 4 === 3) await this.sleep(10);
    }
    await this.world.runUntil(this.world.nowMs + ACKNOWLEDGED_MS, () => readings.every(isAcknowledged));
    return readings.filter(isAcknowledged);
  }

  /** Waits for a look of the operator that begins after this call. */
  async look(): Promise<void> {
    const { nowMs } = this.world;
    const hasLooked = (): boolean =>
      this.logs.every(({ countedMs }) => countedMs > nowMs) && this.operator.hasReadAllLetters;
    await this.until(() => (hasLooked() ? null : "liveness: the operator cannot read the groups"));
  }

  /** Waits until every worker is connected and every group has finished all its messages, and then checks the rules. */
  async settle(): Promise<void> {
    this.isTrickling = true;
    // A worker that acknowledges periodically needs a period for each message that is tried alone.
    const isPeriodic = this.workers.some(({ plan }) => plan.style === "batches");
    const unfinished = (): Reading[] => this.logs.flatMap((log) => this.rulesOf(log).unfinished());
    await this.until(
      () => this.lacks("rules 1 and 2", (_, topic) => !isTrickle(topic)),
      () => (isPeriodic ? unfinished().filter(({ topic }) => !isTrickle(topic)).length : 0),
    );
    // Poison that is not required to arrive needs other traffic too, and the groups can be idle only without it.
    const begunMs = this.world.nowMs;
    await this.until(() => {
      this.isTrickling = Math.floor((this.world.nowMs - begunMs) / SPELL_MS) % 2 === 1;
      const hasLooked = this.logs.every(
        ({ countedMs }) => countedMs > Math.max(begunMs, this.#trickledMs) + TRICKLE_MS,
      );
      const lacks = this.lacks("rules 1 and 2", () => true) ?? this.#unsettled();
      return (
        lacks ?? (hasLooked && !this.isTrickling ? null : "liveness: the operator cannot read the groups")
      );
    });
    await this.look();
    for (const log of this.logs) this.rulesOf(log).checkHistory();
    for (const log of this.logs) this.rulesOf(log).checkCounts();
  }

  /** Describes what a group that cannot end has yet to finish of the topics that `counts` accepts, or returns `null`. */
  lacks(rule: string, counts: (log: GroupLog, topic: string) => boolean): string | null {
    for (const log of this.logs.filter(({ plan }) => plan.keptBy !== null)) {
      const missing = this.rulesOf(log)
        .unfinished()
        .filter(({ topic }) => counts(log, topic));
      if (missing.length > 0) return describeMissing(log, missing, rule);
    }
    return null;
  }

  #unsettled(): string | null {
    const absent = this.workers.find(({ isReady, awayUntilMs }) => !isReady && Number.isFinite(awayUntilMs));
    const busy = this.logs.find(({ counts }) => counts.unfinished > 0);
    if (busy !== undefined)
      return `liveness: ${nameOf(busy.plan)} still shows ${busy.counts.unfinished} waiting or in flight`;
    return absent === undefined ? null : `liveness: ${absent.plan.name} cannot connect and subscribe`;
  }

  #trickle(): void {
    this.world.after(TRICKLE_MS, () => {
      const roots = new Set(this.context.plan.groups.map(({ root }) => root));
      if (this.isTrickling) this.#trickledMs = this.world.nowMs;
      if (this.isTrickling) for (const root of roots) this.devices.publish(`${root}/${TRICKLE}/a`);
      this.#trickle();
    });
  }

  topicsOf({ plan }: GroupLog): string[] {
    return topicsOf(this.context.plan, plan.root);
  }
}

/** The device that publishes after the faults. No deny rule covers it, and it publishes no poison. */
export const TRICKLE = "steady";

export function isTrickle(topic: string): boolean {
  return topic.includes(`/${TRICKLE}/`);
}

function isAcknowledged({ acknowledgedMs }: Reading): boolean {
  return Number.isFinite(acknowledgedMs);
}

/** Describes readings that the group does not finish. `rule` is named unless their deliveries point to another one. */
export function describeMissing(log: GroupLog, missing: readonly Reading[], rule: string): string {
  const name = nameOf(log.plan);
  for (const reading of missing) {
    const outcomes = log.deliveries.filter((it) => it.reading === reading).map(({ outcome }) => outcome);
    const crashes = outcomes.filter((outcome) => outcome === "crashed").length;
    if (reading.kind === "poison" && crashes > 10)
      return `rule 4: ${name} does not set ${reading.id} aside after ${crashes} crashes, and has not finished ${missing.length - 1} others`;
    if (outcomes.includes("rejected"))
      return `rule 5: ${name} has no dead letter of ${reading.id}, which was rejected`;
  }
  const { id, topic } = missing[0]!;
  const { dropped, unfinished } = log.counts;
  return `${rule}: ${name} does not deliver ${missing.length} messages, such as ${id} of ${topic}, and shows ${unfinished} waiting and ${dropped} dropped`;
}
