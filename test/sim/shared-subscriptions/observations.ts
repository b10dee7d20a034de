/** What the publisher, the workers and the operator of the groups have seen. The rules are checked against this alone. */
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { GroupPlan, Plan, WorkerPlan } from "./plan.ts";

/** A published message. A `poison` one crashes any worker, and an MQTT 5 worker rejects an `invalid` one, until their bug is fixed. */
export interface Reading {
  readonly id: string;
  readonly topic: string;
  readonly qos: 0 | 1 | 2;
  kind: "good" | "poison" | "invalid";
  readonly expires: boolean;
  readonly sentMs: number;
  /** The version of the access rules that was committed when the reading was sent. */
  readonly accessVersion: number;
  /** When the publisher got its acknowledgement, or `Infinity`. */
  acknowledgedMs: number;
}

/** One connection of a worker, from its CONNECT on. The times are `Infinity` until the event has happened. */
export interface Connection {
  readonly worker: WorkerPlan;
  readonly begunMs: number;
  acceptedMs: number;
  endedMs: number;
  /** When the worker's next connection was accepted. The cluster has ended this one by then. */
  replacedMs: number;
  /** The cluster still had this connection at this time, as the operator has seen. The worker cannot know that. */
  liveUntilMs: number;
  /** When each SUBACK arrived. */
  readonly subscribedMs: Map<GroupPlan, number>;
  readonly deliveries: Delivery[];
}

/** One PUBLISH that a worker has received. */
export interface Delivery {
  readonly reading: Reading;
  readonly position: number;
  readonly connection: Connection;
  readonly qos: 0 | 1 | 2;
  readonly arrivedMs: number;
  /** How the worker responded. A response can be lost with its connection. */
  outcome: "acknowledged" | "rejected" | "crashed" | null;
  /** When the worker sent its PUBACK or PUBREC, or `Infinity`. */
  respondedMs: number;
}

export interface DeadLetter {
  readonly reading: Reading;
  readonly topic: string;
  readonly seenMs: number;
}

/** A group's counts, as the operator sees them. */
export interface GroupCounts {
  readonly dropped: number;
  /** The messages that wait or are in flight. */
  readonly unfinished: number;
  readonly inFlight: number;
}

export const NO_COUNTS: GroupCounts = { dropped: 0, unfinished: 0, inFlight: 0 };

/** The observations of one group. */
export class GroupLog {
  readonly plan: GroupPlan;
  readonly workers: readonly WorkerPlan[];
  /** In the order of their arrival. */
  readonly deliveries: Delivery[] = [];
  readonly letters: DeadLetter[] = [];
  /** The readings that a worker has acknowledged, or that have become dead letters. */
  readonly finished = new Set<Reading>();
  /** Whether the group is known to exist, and cannot end any more. */
  isKept = false;
  /** When the operator has asked for each redrive. */
  readonly redrivesMs: number[] = [];
  /** Whether the operator has asked for a seek during the fault phase, after which any message may come again. */
  isRewound = false;
  /** The position after which the operator has started the group, and the number of messages that it had dropped by then. */
  start = { after: 0, dropped: 0 };
  /** The counts at the operator's latest look, and when that look began. */
  counts = NO_COUNTS;
  countedMs = 0;

  constructor(plan: GroupPlan, workers: readonly WorkerPlan[]) {
    this.plan = plan;
    this.workers = workers;
  }

  /** Whether a worker subscribes with QoS 0, so that any message may be lost on its way. */
  get mayLose(): boolean {
    return this.workers.some(({ qos }) => qos === 0);
  }

  /** Forgets what has happened, because the group starts again after this position. */
  restart(after: number): void {
    for (const list of [this.deliveries, this.letters, this.redrivesMs]) list.length = 0;
    this.finished.clear();
    this.isRewound = false;
    this.start = { after, dropped: this.counts.dropped };
  }

  covers({ topic }: Reading): boolean {
    return topic.startsWith(`${this.plan.root}/`);
  }
}

export class Observations {
  readonly readings = new Map<string, Reading>();
  readonly connections: Connection[] = [];
  readonly groups = new Map<GroupPlan, GroupLog>();

  add(group: GroupPlan, workers: readonly WorkerPlan[]): GroupLog {
    const log = new GroupLog(
      group,
      workers.filter(({ groups }) => groups.includes(group)),
    );
    this.groups.set(group, log);
    return log;
  }

  of(group: GroupPlan): GroupLog {
    return this.groups.get(group)!;
  }
}

/** What the parts of the workload share. */
export interface Context {
  readonly setting: Setting;
  readonly plan: Plan;
  readonly seen: Observations;
  /** Returns a random process that accepts clients, if there is one. */
  readonly door: () => Life | null;
}
