/** The alarms that were planted and those that came, and the verdict on them. Pure: its owner gives the times. */
import type { Violation } from "../harness/campaign.js";

/** A new leader's time may be behind by as long as a message takes between two nodes. */
const SPREAD_MS = 50;

export interface Change {
  readonly state: "raised" | "cleared";
  readonly value: number | string | null;
}

export interface Planted extends Change {
  /** When the device began to send the report that causes it, and for how long the cluster has to wait after that. */
  readonly sentMs: number;
  readonly waitMs: number;
}

export interface Came extends Change {
  readonly id: string;
  readonly atMs: number;
}

/** The event ids of what a node has under `$alarms/`. */
export interface Holdings {
  readonly history: readonly string[];
  readonly retained: readonly string[];
}

const shown = (changes: readonly Change[]): string =>
  changes.map(({ state, value }) => `${state} ${value}`).join(", ");

export class Ledger {
  /** In the subscriber's order. */
  readonly came: Came[] = [];
  /** Times in which the cluster certainly heard nothing. */
  readonly outages: (readonly [fromMs: number, toMs: number])[] = [];
  /** By the alarm's topic. */
  readonly #alarms = new Map<string, { readonly planted: Planted[]; readonly came: Came[] }>();

  plant(topic: string, planted: Planted): void {
    this.#alarmOf(topic).planted.push(planted);
  }

  take(topic: string, came: Came): void {
    this.came.push(came);
    this.#alarmOf(topic).came.push(came);
  }

  isWaiting(topic: string): boolean {
    const { planted, came } = this.#alarmOf(topic);
    return came.length < planted.length;
  }

  /** Whether everything has come that was planted before this time. */
  hasAllBefore(ms: number): boolean {
    return [...this.#alarms.values()].every(
      ({ planted, came }) => (planted[came.length]?.sentMs ?? ms) >= ms,
    );
  }

  /** How long after its time each alarm was raised. */
  get lateMs(): number[] {
    return [...this.#alarms.values()].flatMap(({ planted, came }) =>
      came.flatMap((one, at) =>
        one.state === "raised" && planted[at] ? this.#lateMs(planted[at], one) : [],
      ),
    );
  }

  /** The ids of the messages that have to be retained. */
  get raised(): string[] {
    return [...this.#alarms.values()].flatMap(({ came }) =>
      came.slice(-1).flatMap(({ state, id }) => (state === "raised" ? id : [])),
    );
  }

  /** `nodes` are by their ids. */
  judge(nodes: ReadonlyMap<number, Holdings>): Violation[] {
    const found: Violation[] = [];
    for (const [topic, { planted, came }] of this.#alarms) {
      if (shown(came) !== shown(planted)) {
        const kind = came.length < planted.length ? "missing" : "phantom";
        found.push({ kind, detail: `${topic} has [${shown(came)}] in place of [${shown(planted)}]` });
        continue;
      }
      for (const [at, one] of came.entries()) {
        const earlyMs = planted[at] ? -this.#lateMs(planted[at], one) : 0;
        if (earlyMs > SPREAD_MS)
          found.push({ kind: "early", detail: `${topic} was ${one.state} ${Math.round(earlyMs)} ms early` });
      }
    }
    const [ids, raised] = [this.came.map(({ id }) => id), this.raised.sort()];
    for (const [node, { history, retained }] of nodes) {
      if (String(history) !== String(ids))
        found.push({
          kind: "diverged",
          detail: `the ${history.length} messages of node ${node} are not the subscriber's ${ids.length}`,
        });
      if (String([...retained].sort()) !== String(raised))
        found.push({
          kind: "wrong_answer",
          detail: `the ${retained.length} retained messages of node ${node} are not the ${raised.length} raised alarms`,
        });
    }
    return found;
  }

  #lateMs({ sentMs, waitMs }: Planted, { atMs }: Came): number {
    let heardMs = atMs - sentMs;
    for (const [fromMs, toMs] of this.outages)
      heardMs -= Math.max(0, Math.min(toMs, atMs) - Math.max(fromMs, sentMs));
    return heardMs - waitMs;
  }

  #alarmOf(topic: string): { readonly planted: Planted[]; readonly came: Came[] } {
    const alarm = this.#alarms.get(topic) ?? { planted: [], came: [] };
    this.#alarms.set(topic, alarm);
    return alarm;
  }
}
