/** The consumer that no worker pulls from, and the checks of what it does with jobs after its backlog is full. */
import { putOf } from "../consumers/sim-operator.ts";
import type { Life } from "../nodes/life.ts";
import type { MemberLife } from "../nodes/member-life.ts";
import type { Setting } from "../nodes/setting.ts";
import { isAlone } from "../profile.ts";
import { ABANDONED_QUEUE, messagesBetween } from "./log-model.ts";

const TOPIC = "keep/camera";
const RETRY_TICKS = 10;
const SETTINGS = {
  filters: [TOPIC],
  user: "",
  order: "none",
  maxOpen: 10,
  ackWaitMs: 1_000,
  maxAttempts: 1,
  backoffMs: [],
  destination: "",
} as const;

export function createAbandonedQueue({ world, profile, history }: Setting, door: () => Life | null): void {
  const attempt = (): void => {
    if (world.nowMs >= profile.hostileMs || history.losses.log.queueCursors.length > 0) return;
    door()?.submit(putOf({ name: ABANDONED_QUEUE, revision: 0, settings: SETTINGS }, {}), () => undefined);
    world.after(RETRY_TICKS * profile.tickMs, attempt);
  };
  attempt();
}

/** A member may lag behind for this many rounds of retention, for example while a snapshot holds its files. */
const LAG_ROUNDS = 20;

/**
 * Checks one member while the queue's backlog is full. The later jobs must not pile up on its disk, and a single node
 * must count each that it removes. `LossAudit` checks that the earlier ones stay.
 */
export class LaterJobsCheck {
  readonly #setting: Setting;
  readonly #life: MemberLife;
  #roundsOverLimit = 0;
  /** For each round as leader, how many jobs were missing, and how many had been counted as lost. */
  readonly #counts: { readonly missing: number; readonly reports: number; readonly jobs: number }[] = [];

  constructor(setting: Setting, life: MemberLife) {
    this.#setting = setting;
    this.#life = life;
  }

  /** Call it after each round. `bytesMax` is what the later jobs may take, or Infinity if the round does not tell. */
  roundEnded(bytesMax: number): void {
    const { world, profile, history } = this.#setting;
    const { id, store, replica, raft } = this.#life;
    const { log } = history.losses;
    const consumer = replica.machine.consumers.byName(ABANDONED_QUEUE);
    const topic = log.topics.get(replica.machine.topics.byName(TOPIC)?.id ?? 0);
    if (consumer === undefined || topic === undefined) return;
    const stored = store.stats(topic.id);
    const earlier = messagesBetween(topic, 0, log.queueFullAt);
    const laterBytes = stored.bytes - earlier.reduce((sum, { payloadBytes }) => sum + payloadBytes, 0);
    const isOverLimit = consumer.isFull && log.isQueueFull && laterBytes > bytesMax;
    this.#roundsOverLimit = isOverLimit ? this.#roundsOverLimit + 1 : 0;
    world.check(
      this.#roundsOverLimit < LAG_ROUNDS,
      () => `retention: node ${id} keeps ${laterBytes} bytes of jobs that came after the backlog was full`,
    );
    if (!isAlone(profile) || !raft.isLeader || store.lastPosition < log.head) return;
    const above = store.trimmedThrough({ ids: [topic.id] }, 0, 0);
    const missing = messagesBetween(topic, above, log.head).length - stored.messages;
    this.#counts.push({ missing, ...log.queueLosses });
    const [first, before] = [this.#counts[0], this.#counts.at(-LAG_ROUNDS)];
    if (first === undefined || before === undefined) return;
    // A job that is already queued is counted only when a worker pulls it.
    const later = new Set(
      topic.messages.flatMap(({ position, isAfterFull }) => (isAfterFull ? position : [])),
    );
    const queued = [...consumer.jobs()].filter(({ position }) => later.has(position)).length;
    const { reports, jobs } = log.queueLosses;
    const lost = before.missing - first.missing;
    world.check(
      lost <= 0 || (reports > first.reports && jobs - first.jobs >= lost - queued),
      () =>
        `retention: the full backlog has lost ${before.missing} jobs, and counts ${jobs} in ${reports} reports`,
    );
  }
}
