/**
 * Three clients that wait at one process during a fault: a job worker, an MQTT subscriber and an event stream. Soon
 * after the recovery, each must be served or disconnected. None may be left waiting at a process that looks healthy.
 */
import type { Command } from "../../../src/state-machine/command.ts";
import { FilterSet } from "../../../src/topics/filter-set.ts";
import { identityOf } from "../checkers/ledger.ts";
import { putOf } from "../consumers/sim-operator.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import { Guest } from "./guest.ts";

export const JOBS = "lull/jobs";
/** The name of the consumer that the waiting job worker pulls from. The other job workers ignore this consumer. */
export const CONSUMER = "lull";
export const ADD_CONSUMER: Command = putOf(
  {
    name: CONSUMER,
    revision: 0,
    settings: {
      filters: [JOBS],
      user: "",
      order: "none",
      maxOpen: 10,
      ackWaitMs: 3_000,
      maxAttempts: 100,
      backoffMs: [],
      destination: "",
    },
  },
  {},
);
/** The wait time of the pull, which is longer than any idle period and its fault. */
const PULL_WAIT_MS = 600_000;

export class Waiters {
  readonly #setting: Setting;
  readonly #place: Life;
  readonly #job: string;
  readonly #subscriber: Guest;
  /** The names of the clients (the job worker and the event stream) that are still waiting. */
  readonly #waiting = new Set<string>();
  readonly #closeStream: () => void;

  /** `job` is the id of the message that the clients wait for. */
  constructor(job: string, setting: Setting, place: Life, luck: Chance) {
    this.#setting = setting;
    this.#place = place;
    this.#job = job;
    this.#subscriber = new Guest(setting.world, luck, place, { clientId: job });
    this.#subscriber.subscribe(JOBS);
    this.#closeStream = this.#openStream();
    this.#pull();
  }

  async arrive(): Promise<void> {
    await this.#subscriber.hears("suback");
  }

  /** Checks that the subscriber was disconnected. Call this once its process has been partitioned beyond the documented time. */
  haveLeft(): void {
    this.#setting.world.check(
      this.#subscriber.isSentAway,
      () => `served: ${this.#place.id} is cut off, and keeps its subscriber`,
    );
  }

  /** Checks that every client is served or disconnected within `ms`. Call this after the job has been published. */
  async areServedWithin(ms: number): Promise<void> {
    const { world } = this.#setting;
    const { id, scope } = this.#place;
    const endMs = world.nowMs + ms;
    if (!scope.alive) return;
    if (!(await this.#subscriber.hears(this.#job, ms)) && !this.#subscriber.isSentAway)
      world.fail(`served: a subscriber at ${id} stays connected and hears nothing`);
    if (!(await world.runUntil(endMs, () => this.#waiting.size === 0)))
      world.fail(`served: ${[...this.#waiting].join(" and ")} at ${id} waits on, ${ms} ms after a publish`);
    world.counts["waiting clients served"] += 1;
    this.#subscriber.connection.end();
    this.#closeStream();
  }

  #pull(): void {
    const { consumers } = this.#place;
    const consumer = consumers.byName(CONSUMER);
    if (consumer === undefined) return;
    const end = (): boolean => this.#waiting.delete("a pull");
    this.#waiting.add("a pull");
    consumers.pull(consumer, { max: 1, waitMs: PULL_WAIT_MS }).deliveries.then(end, end);
  }

  #openStream(): () => void {
    const { broker } = this.#place;
    const end = (): boolean => this.#waiting.delete("a stream");
    this.#waiting.add("a stream");
    const subscription = broker.subscribe({
      filters: new FilterSet([{ filter: JOBS, qos: 1 }]),
      after: broker.head,
      sink: {
        deliver: ({ messages, through }) => {
          if (messages.some((message) => identityOf(message) === this.#job)) end();
          return through;
        },
        isWritable: () => true,
        gap: end,
        topicDeleted: end,
        failed: end,
      },
    });
    return () => subscription.close();
  }
}
