/** A replica's periodic work: checkpoints, and retention by age and size. Rounds of the same kind never overlap. */
import { asError } from "../../common/errors.js";
import type { Cancel, Clock } from "../runtime/clock.js";
import type { HoldAbove, MessageStore } from "../store/message-store.js";
import type { Replica } from "./replica.js";
import { SessionHolds } from "./session-holds.js";

/** Messages that one round of retention removed although sessions still needed them. */
export interface SessionLoss {
  /** An upper bound. */
  readonly messages: number;
  readonly topics: number;
  /** Affected sessions; shares are not counted. */
  readonly sessions: number;
}

export interface HousekeepingOptions {
  readonly replica: Pick<Replica, "machine" | "checkpoint">;
  readonly store: Pick<MessageStore, "retain">;
  /** `nowMs` is the log's time, so all nodes agree on a message's age. */
  readonly clock: Clock;
  readonly checkpointPeriodMs: number;
  readonly retentionPeriodMs: number;
  /** Defaults for each topic. `bytes` also limits all topics together; lagging sessions may hold `heldBytes` more. */
  readonly retention: { readonly ageMs: number; readonly bytes: number; readonly heldBytes: number };
  readonly onSessionLoss: (loss: SessionLoss) => void;
  /** A disk error: the node must stop. */
  readonly onFailed: (error: Error) => void;
}

/** A round of retention is followed by a rest this many times as long, because it may scan very many sessions. */
const REST_FACTOR = 10;

export class Housekeeping {
  readonly #options: HousekeepingOptions;
  #retainNotBeforeMs = 0;
  #cancels: Cancel[] = [];
  #running: Promise<void> = Promise.resolve();

  constructor(options: HousekeepingOptions) {
    this.#options = options;
  }

  /** Begins; retention runs once at once, so that a node that was down for long shows nothing that is too old. */
  async start(): Promise<void> {
    const { clock, checkpointPeriodMs, retentionPeriodMs } = this.#options;
    await this.#retain();
    this.#cancels = [
      this.#every(clock, checkpointPeriodMs, () => this.#options.replica.checkpoint()),
      this.#every(clock, retentionPeriodMs, () => this.#retainUnlessTooSoon()),
    ];
  }

  /** Cancels the timers and waits for running rounds. */
  async stop(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    await this.#running;
  }

  #every(clock: Clock, periodMs: number, round: () => Promise<void>): Cancel {
    let busy = false;
    return clock.every(periodMs, () => {
      if (busy) return;
      busy = true;
      const done = round()
        .catch((error: unknown) => this.#options.onFailed(asError(error)))
        .finally(() => {
          busy = false;
        });
      this.#running = Promise.all([this.#running, done]).then(() => undefined);
    });
  }

  async #retainUnlessTooSoon(): Promise<void> {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    if (startMs < this.#retainNotBeforeMs) return;
    await this.#retain();
    const endMs = clock.monotonicMs();
    this.#retainNotBeforeMs = endMs + REST_FACTOR * (endMs - startMs);
  }

  async #retain(): Promise<void> {
    const { store, replica, clock, retention, onSessionLoss } = this.#options;
    const { machine } = replica;
    const yieldTurn = (): Promise<void> => new Promise((resolve) => clock.soon(resolve));
    const needed = new SessionHolds(() => replica.machine, yieldTurn);
    const holds = async (wouldGo: ReadonlyMap<number, number>): Promise<HoldAbove> => {
      await needed.gather(wouldGo);
      return (topicId) => needed.above(topicId);
    };
    const hasHolders = machine.sessionCounts().sessions + machine.sharedCounts().shares > 0;
    const { lost, lostMessages } = await store.retain({
      nowMs: clock.nowMs(),
      bytesMax: retention.bytes,
      heldBytesMax: retention.heldBytes,
      topic: (id) => {
        const topic = replica.machine.topicById(id);
        if (topic === undefined) return null;
        return {
          ageMs: topic.retention.ageMs ?? retention.ageMs,
          bytes: topic.retention.bytes ?? retention.bytes,
        };
      },
      ...(hasHolders && { holds }),
    });
    if (lostMessages === 0) return;
    onSessionLoss({ messages: lostMessages, topics: lost.size, sessions: needed.sessionsThatLose(lost) });
  }
}
