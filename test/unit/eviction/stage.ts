/** One process's admission control and evictor on a real state machine. Commands wait until the test commits them. */
import type { ErrorCode } from "../../../src/base/errors.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import type { DiskStatus } from "../../../src/replica/admission/check.ts";
import { Ledger } from "../../../src/replica/admission/ledger.ts";
import { MemoryWatch, type MemoryWatchOptions } from "../../../src/replica/admission/memory-watch.ts";
import { TopicEvictor } from "../../../src/replica/eviction/topic-evictor.ts";
import type { Done } from "../../../src/replica/submitting/batch.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { admissionOf, type TestAdmission } from "../../support/admission.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { appended, Driver, START_MS } from "../state-machine/driver.ts";
import { by, loginOf, withUsers } from "../state-machine/user-script.ts";

export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;

/** Returns a publish that admission control lets through, and whose precondition then fails. */
export function doomedPublishOf(topic: string): Command {
  const write = { ...publishOf(topic, "x"), expirySeconds: null, patchedBytesMax: 0 };
  const conditions = [{ topic, versions: null, isNegated: false }];
  return { kind: "transaction", conditions, writes: [write], done: [], idempotency: null, clientId: "" };
}

export interface StageOptions extends Partial<Pick<MemoryWatchOptions, "limitBytes" | "peers">> {
  readonly topicsMax?: number;
  readonly users?: string[];
}

export class Stage {
  readonly driver: Driver;
  readonly clock = new ManualClock(START_MS);
  /** The names of the evicted topics, in order. */
  readonly evicted: string[] = [];
  /** The kinds of the commands that the evictor has submitted. */
  readonly kinds = new Set<string>();
  /** If set, no command can be submitted. */
  outage: ErrorCode | null = null;
  disk: DiskStatus = { refuses: "nothing", isPaused: false, spareBytes: 1e15 };
  process: TestAdmission & { readonly evictor: TopicEvictor };
  readonly #options: StageOptions;
  readonly #messages: StoredMessage[] = [];
  #queue: { readonly command: Command; readonly done: Done }[] = [];
  #lastResult: CommandResult | null = null;

  constructor(options: StageOptions) {
    const { users } = options;
    this.#options = options;
    this.driver = users === undefined ? new Driver() : withUsers({}, users, NEWEST_CLUSTER_VERSION);
    this.driver.apply({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION });
    this.process = this.#start();
  }

  /** Admits a command, which then waits for `commit`. Returns "taken", or the code of the refusal. */
  submit(command: Command, user?: string): string {
    const full = user === undefined ? command : by(user, command);
    const { admit, ledger } = this.process;
    const result = admit(full, user === undefined ? undefined : loginOf(user));
    if (result.kind === "failed") return result.code;
    const done: Done = (outcome) => {
      ledger.releaseGrowth(result);
      ledger.dequeue(result);
      this.#lastResult = outcome;
    };
    this.#queue.push({ command: full, done: result.settling(done) });
    return "taken";
  }

  /** Applies the waiting commands, and then the evictions that follow from them. */
  commit(): void {
    while (this.#queue.length > 0) this.commitOnce();
  }

  commitOnce(): void {
    const queue = this.#queue;
    this.#queue = [];
    const applied = this.driver.apply(...queue.map(({ command }) => command));
    for (const message of appended(applied)) this.#messages.push(message);
    for (const effect of applied.effects)
      if (effect.kind === "topic-ended") this.evicted.push(effect.topic.name);
    for (const [at, { done }] of queue.entries()) done(applied.results[at]!);
  }

  /** Fails the waiting commands, as a timeout does. */
  fail(): void {
    for (const { done } of this.#queue.splice(0)) done({ kind: "failed", code: "outcome_unknown" });
  }

  /** Submits and commits a command. Returns "taken", or the code of its failure. */
  perform(command: Command, user?: string): string {
    const outcome = this.submit(command, user);
    this.commit();
    return outcome === "taken" && this.#lastResult?.kind === "failed" ? this.#lastResult.code : outcome;
  }

  publish(topic: string, user?: string): string {
    return this.perform(publishOf(topic, "x"), user);
  }

  /** Publishes once to each of `count` numbered topics, with `window` of them in flight. Returns the refusals. */
  flood(
    prefix: string,
    count: number,
    { user, window = 1 }: { user?: string; window?: number } = {},
  ): string[] {
    const { ledger } = this.process;
    const refusals: string[] = [];
    for (let n = 0; n < count; n += 1) {
      const outcome = this.submit(publishOf(`${prefix}/${n}`, "x"), user);
      if (outcome !== "taken") refusals.push(outcome);
      if ((n + 1) % window === 0 || ledger.isCrowded) this.commit();
    }
    this.commit();
    return refusals;
  }

  wait(ms: number): void {
    this.clock.spend(ms);
    this.driver.timeMs += ms;
  }

  has(topic: string): boolean {
    return this.driver.machine.topics.byName(topic) !== undefined;
  }

  /** Replaces the process with a new one, which has only what a checkpoint stores. */
  async restart(): Promise<void> {
    this.driver.checkpoint();
    this.driver.restart();
    this.process = this.#start();
    await this.finish(this.process.evictor.prepare());
  }

  /** Runs the clock's turns until background work has ended. */
  async finish(work: Promise<unknown>): Promise<void> {
    let isDone = false;
    const finished = work.finally(() => {
      isDone = true;
    });
    while (!isDone) {
      this.clock.turn();
      await new Promise(setImmediate);
    }
    await finished;
  }

  #start(): Stage["process"] {
    const { topicsMax = 1e6, limitBytes = 1e15, peers = () => new Map() } = this.#options;
    const machine = () => this.driver.machine;
    const ledger = new Ledger(topicsMax);
    const { evicting } = ledger;
    const evictor: TopicEvictor = new TopicEvictor({
      machine,
      store: {
        read: async ({ topics, after, through }) => {
          const ids = "ids" in topics ? topics.ids : [];
          // Short pages make the reader continue.
          const messages = this.#messages
            .slice(after, through)
            .filter(({ topic }) => ids.includes(topic.id))
            .slice(0, 7);
          return { messages, next: messages.length < 7 ? through : messages[6]!.position, trimmedThrough: 0 };
        },
      },
      clock: this.clock,
      evicting,
      submit: (command, done) => {
        this.kinds.add(command.kind);
        if (this.outage === null) this.#queue.push({ command, done });
        else done({ kind: "failed", code: this.outage });
      },
      topicsMax,
      memoryUses: () => memory.uses(),
      isEnabled: true,
    });
    const memory = new MemoryWatch({
      nodeId: "1",
      limitBytes,
      machine,
      peers,
      logger: silentLogger,
      evicting,
      evictor,
    });
    const status = { disk: () => this.disk, unavailability: () => this.outage };
    return { ...admissionOf(machine, { ledger, memory, evictor, topicsMax, ...status }), evictor };
  }
}
