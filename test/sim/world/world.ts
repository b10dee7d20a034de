/**
 * The core of the simulator: a virtual clock, a queue of events, and random numbers from one seed. It runs one event at
 * a time, and lets all promises that the event has unblocked finish before the next. The product does no real I/O in a
 * simulation, so a few rounds of `process.nextTick` are enough for that.
 */

import type { FaultCounts, FaultKind } from "../faults/fault-kind.ts";
import { Receipts } from "../traces/receipts.ts";
import { Chance } from "./chance.ts";
import { EventQueue, type Scope, type SimEvent } from "./event-queue.ts";

const FNV_PRIME = 0x01000193;

/** The trace of one run. It is hashed line by line, so that two runs can be compared, and printed only on request. */
class Trace {
  readonly #print: ((line: string) => void) | null;
  #low = 0x811c9dc5;
  #high = 0x1234567;
  lines = 0;

  /** `print` receives each line, or is `null` for no output. */
  constructor(print: ((line: string) => void) | null) {
    this.#print = print;
  }

  add(atMs: number, who: string, what: string): void {
    const line = `${atMs.toFixed(3).padStart(10)} ${who.padEnd(5)} ${what}`;
    for (let i = 0; i < line.length; i += 1) {
      const code = line.charCodeAt(i);
      this.#low = Math.imul(this.#low ^ code, FNV_PRIME);
      this.#high = Math.imul(this.#high ^ (code + i), FNV_PRIME) + this.#low;
    }
    this.lines += 1;
    this.#print?.(line);
  }

  digest(): string {
    return [this.#low, this.#high].map((half) => (half >>> 0).toString(16).padStart(8, "0")).join("");
  }
}

/** Thrown to unwind the code of a process that has crashed. */
export class Crashed extends Error {
  constructor() {
    super("the process is gone");
  }
}

export interface Counts {
  crashes: number;
  restarts: number;
  snapshots: number;
  restores: number;
  publishes: number;
  deliveries: number;
  /** The number of linearizable reads that completed. */
  reads: number;
  /** CONNECTs that were accepted. */
  connects: number;
  wipes: number;
  /** 1 if the run began with old builds, and adopted the newest cluster version in its fault phase. */
  "upgrades under faults": number;
  refusals: number;
  "sessions expired": number;
  "clean starts": number;
  "underived identifiers": number;
  "delayed wills": number;
  "entries without room": number;
  "wills that waited for room": number;
  "delayed wills called off": number;
  "messages of shares": number;
  "given on to another member": number;
  "ordered messages": number;
  "keys moved": number;
  unsubscribes: number;
  "retained on subscribing": number;
  "connects of 3.1.1": number;
  "rights lost": number;
  "read by passing rights": number;
  "wills without the right": number;
  "publishes after a revocation": number;
  leases: number;
  "redriven leases": number;
  "fills of lanes": number;
  "failures without blame": number;
  "jobs given up by time": number;
  fills: number;
  "stale receipts": number;
  transactions: number;
  "unmet conditions": number;
  "transactions repeated": number;
  "fenced workers": number;
  "dead letters": number;
  pushes: number;
  "pushes into an outage": number;
  "bridged out": number;
  "bridged in": number;
  "bridged in again": number;
  "refusals by PUBACK": number;
  "hang-ups on a message": number;
  "sessions of a bridge taken over": number;
  "delayed publishes": number;
  "delays replaced": number;
  "occurrences of periods": number;
  "occurrences of cron": number;
  "stale occurrences": number;
  "late occurrences": number;
  "expired occurrences": number;
  "delays that waited for schedules": number;
  "schedules registered again": number;
  "delays cancelled": number;
  "delayed without the right": number;
  "presences ended": number;
  "infos replaced": number;
  "further holders": number;
  "back within the grace": number;
  "holds lost with their node": number;
  "held again by a node taken for dead": number;
  "tabs ended by a revocation": number;
  "requests answered": number;
  "repeated requests answered": number;
  "requests without a reply": number;
  "clients announced": number;
  "removed by a rule's age": number;
  "removed by a rule's last": number;
  "removed by a rule's budget": number;
  "removed by the node's age": number;
  "removed by the node's bytes": number;
  "removed by a topic's age": number;
  "removed by a topic's bytes": number;
  "removed by the backlog limit": number;
  "removed by the default limits": number;
  "backlogs that refuse": number;
  "later jobs removed": number;
  "handled letters removed": number;
  "snapshots with less history": number;
  "topics ended": number;
  "topics evicted": number;
  "topics refused": number;
  "refused by a rule": number;
  "silences raised": number;
  "excesses raised": number;
  "alarms cleared": number;
  "alarms older than their rule": number;
  "alarms put off by trouble": number;
  "values between thresholds": number;
  "unreadable values under an alarm": number;
  "planted alarms": number;
  "alarms raised by a backlog": number;
  "edges admitted": number;
  "edges admitted anew": number;
  "edges forgotten": number;
  "connections ended with their edge": number;
  "edges forgotten with presences": number;
  "commands of edges": number;
  "pages read from a member": number;
  "changes of member": number;
  "clients kept through a change of member": number;
  "links full": number;
  "states loaded again": number;
  "states of edges compared": number;
  "connections given up": number;
  "writes given up": number;
  "late batches": number;
  "rounds of packing": number;
  "unsynced messages lost": number;
  "durations timed": number;
  "corrections of the dates": number;
  "large writes": number;
  "writes beside a black hole": number;
  "writes beside a black hole over 5 s": number;
  "stalled leaders replaced": number;
  "quiet seconds": number;
  "waiting clients served": number;
  "traced as pending": number;
  "traced as acknowledged": number;
  "traced as dropped": number;
  "traced as not_subscribed": number;
  "traced as unknown": number;
  "traces of consumers": number;
  "traces of bridges": number;
  "traces of shared subscriptions": number;
  "traces into a gap": number;
  "QoS 1 traces of persistent sessions": number;
  "unknown QoS 1 traces of persistent sessions": number;
  "QoS 1 traces of unreliable devices": number;
  "unknown QoS 1 traces of unreliable devices": number;
}

export const NO_COUNTS: Readonly<Counts> = {
  crashes: 0,
  restarts: 0,
  snapshots: 0,
  restores: 0,
  publishes: 0,
  deliveries: 0,
  reads: 0,
  connects: 0,
  wipes: 0,
  "upgrades under faults": 0,
  refusals: 0,
  "sessions expired": 0,
  "clean starts": 0,
  "underived identifiers": 0,
  "delayed wills": 0,
  "entries without room": 0,
  "wills that waited for room": 0,
  "delayed wills called off": 0,
  "messages of shares": 0,
  "given on to another member": 0,
  "ordered messages": 0,
  "keys moved": 0,
  unsubscribes: 0,
  "retained on subscribing": 0,
  "connects of 3.1.1": 0,
  "rights lost": 0,
  "read by passing rights": 0,
  "wills without the right": 0,
  "publishes after a revocation": 0,
  leases: 0,
  "redriven leases": 0,
  "fills of lanes": 0,
  "failures without blame": 0,
  "jobs given up by time": 0,
  fills: 0,
  "stale receipts": 0,
  transactions: 0,
  "unmet conditions": 0,
  "transactions repeated": 0,
  "fenced workers": 0,
  "dead letters": 0,
  pushes: 0,
  "pushes into an outage": 0,
  "bridged out": 0,
  "bridged in": 0,
  "bridged in again": 0,
  "refusals by PUBACK": 0,
  "hang-ups on a message": 0,
  "sessions of a bridge taken over": 0,
  "delayed publishes": 0,
  "delays replaced": 0,
  "occurrences of periods": 0,
  "occurrences of cron": 0,
  "stale occurrences": 0,
  "late occurrences": 0,
  "expired occurrences": 0,
  "delays that waited for schedules": 0,
  "schedules registered again": 0,
  "delays cancelled": 0,
  "delayed without the right": 0,
  "presences ended": 0,
  "infos replaced": 0,
  "further holders": 0,
  "back within the grace": 0,
  "holds lost with their node": 0,
  "held again by a node taken for dead": 0,
  "tabs ended by a revocation": 0,
  "requests answered": 0,
  "repeated requests answered": 0,
  "requests without a reply": 0,
  "clients announced": 0,
  "removed by a rule's age": 0,
  "removed by a rule's last": 0,
  "removed by a rule's budget": 0,
  "removed by the node's age": 0,
  "removed by the node's bytes": 0,
  "removed by a topic's age": 0,
  "removed by a topic's bytes": 0,
  "removed by the backlog limit": 0,
  "removed by the default limits": 0,
  "backlogs that refuse": 0,
  "later jobs removed": 0,
  "handled letters removed": 0,
  "snapshots with less history": 0,
  "topics ended": 0,
  "topics evicted": 0,
  "topics refused": 0,
  "refused by a rule": 0,
  "silences raised": 0,
  "excesses raised": 0,
  "alarms cleared": 0,
  "alarms older than their rule": 0,
  "alarms put off by trouble": 0,
  "values between thresholds": 0,
  "unreadable values under an alarm": 0,
  "planted alarms": 0,
  "alarms raised by a backlog": 0,
  "edges admitted": 0,
  "edges admitted anew": 0,
  "edges forgotten": 0,
  "connections ended with their edge": 0,
  "edges forgotten with presences": 0,
  "commands of edges": 0,
  "pages read from a member": 0,
  "changes of member": 0,
  "clients kept through a change of member": 0,
  "links full": 0,
  "states loaded again": 0,
  "states of edges compared": 0,
  "connections given up": 0,
  "writes given up": 0,
  "late batches": 0,
  "rounds of packing": 0,
  "unsynced messages lost": 0,
  "durations timed": 0,
  "corrections of the dates": 0,
  "large writes": 0,
  "writes beside a black hole": 0,
  "writes beside a black hole over 5 s": 0,
  "stalled leaders replaced": 0,
  "quiet seconds": 0,
  "waiting clients served": 0,
  "traced as pending": 0,
  "traced as acknowledged": 0,
  "traced as dropped": 0,
  "traced as not_subscribed": 0,
  "traced as unknown": 0,
  "traces of consumers": 0,
  "traces of bridges": 0,
  "traces of shared subscriptions": 0,
  "traces into a gap": 0,
  "QoS 1 traces of persistent sessions": 0,
  "unknown QoS 1 traces of persistent sessions": 0,
  "QoS 1 traces of unreliable devices": 0,
  "unknown QoS 1 traces of unreliable devices": 0,
};

/** How many rounds of `process.nextTick` run after each event. More than one is needed for data to pass through nested streams. */
const ROUNDS = 3;
/** The number of events after which the real event loop gets a turn, to handle signals and timers. */
const EVENTS_A_TURN = 5_000;
/** How often, in virtual time, the end condition is evaluated, which can be expensive. */
const ASK_PERIOD_MS = 2;

const nextTick = (): Promise<void> => new Promise((resolve) => process.nextTick(resolve));
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

async function drained(): Promise<void> {
  for (let round = 0; round < ROUNDS; round += 1) await nextTick();
}

export class World {
  readonly chance: Chance;
  readonly trace: Trace;
  readonly counts: Counts = { ...NO_COUNTS };
  readonly receipts = new Receipts(
    (what) => this.fail(what),
    () => this.nowMs,
  );
  readonly #faults: Partial<Record<FaultKind, number>> = {};
  /** The simulator time: virtual milliseconds since the run began. */
  nowMs = 0;
  /** Whether the fault phase is over. */
  isCalm = false;
  /** The first violated invariant, or `null`. */
  violation: string | null = null;
  readonly #queue = new EventQueue();
  #order = 0;
  #events = 0;

  constructor(seed: number, print: ((line: string) => void) | null = null) {
    this.chance = new Chance(seed);
    this.trace = new Trace(print);
  }

  /** Schedules an event, and returns a function that cancels it. */
  after(delayMs: number, task: () => void, scope: Scope | null = null): () => void {
    const atMs = this.nowMs + Math.max(0, delayMs);
    this.#order += 1;
    const event: SimEvent = { atMs, order: this.#order, task, scope, cancelled: false, isParked: false };
    this.#queue.push(event);
    return () => {
      event.cancelled = true;
    };
  }

  /** Ends a pause early. The deferred events run first, so that later ones do not overtake them. */
  wake(scope: Scope): void {
    scope.pausedUntilMs = Math.min(scope.pausedUntilMs, this.nowMs);
    for (const event of this.#queue.take((one) => one.isParked && one.scope === scope)) {
      this.#queue.push(Object.assign(event, { atMs: this.nowMs }));
    }
  }

  /** The counts of the faults injected so far. */
  get faults(): FaultCounts {
    return this.#faults;
  }

  /** Counts an injected fault. */
  fault(kind: FaultKind): void {
    this.#faults[kind] = (this.#faults[kind] ?? 0) + 1;
  }

  tell(who: string, what: string): void {
    this.trace.add(this.nowMs, who, what);
  }

  /** Records a violated invariant, which ends the run. */
  fail(what: string): void {
    if (this.violation !== null) return;
    this.violation = what;
    this.tell("rule", `BROKEN: ${what}`);
  }

  check(condition: boolean, what: () => string): void {
    if (!condition) this.fail(what());
  }

  async runUntil(endMs: number, isDone: () => boolean = () => false): Promise<boolean> {
    let askMs = this.nowMs;
    while (this.violation === null) {
      if (this.nowMs >= askMs) {
        if (isDone()) return true;
        askMs = this.nowMs + ASK_PERIOD_MS;
      }
      const event = this.#queue.peek();
      if (event === undefined || event.atMs > endMs) {
        this.nowMs = Math.max(this.nowMs, endMs);
        return isDone();
      }
      this.#queue.pop();
      if (!this.#happens(event)) continue;
      this.#events += 1;
      await (this.#events % EVENTS_A_TURN === 0 ? turn() : drained());
    }
    return false;
  }

  #happens(event: SimEvent): boolean {
    const { scope, cancelled, atMs } = event;
    if (cancelled || scope?.alive === false) return false;
    if (scope !== null && scope.pausedUntilMs > atMs) {
      // Defer the event with its original sequence number, so that the events of one link stay in order.
      event.atMs = scope.pausedUntilMs;
      event.isParked = true;
      this.#queue.push(event);
      return false;
    }
    this.nowMs = atMs;
    try {
      event.task();
    } catch (error) {
      if (!(error instanceof Crashed)) this.fail(`an event threw: ${String(error)}`);
    }
    return true;
  }
}
