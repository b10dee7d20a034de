/** Remembers this process's recent takeovers, from which shared-ids.ts finds devices that share a client id. */
import { LRUCache } from "lru-cache";
import { highest } from "../../../../common/top-n.ts";
import type { Clock } from "../../../base/runtime/clock.ts";

/**
 * A client id counts as shared after `takeovers` suspicious takeovers within `withinMs`. Those of the same
 * second count once, because two devices keep disconnecting each other, while one device's burst soon ends.
 */
export const SHARED_ID = { takeovers: 10, withinMs: 3 * 60_000 };
/** How many client ids are remembered. One that is taken over every few seconds is never the oldest. */
const IDS_MAX = 1_000;
/** How many takeovers of one second are remembered. Three can show that an id went back and forth. */
const PER_SECOND_MAX = 3;
/** How many takeovers of one client id are remembered. It exceeds what the rule needs, because not all count. */
const PER_ID_MAX = (PER_SECOND_MAX + 1) * SHARED_ID.takeovers;

/** The end of a connection because another one came with the same client id. */
export interface Takeover {
  readonly at: number;
  /** The address of the old connection, without the port. */
  readonly host: string;
  /** Whether the old connection's client responded when the node closed it. */
  wasAlive: boolean;
}

export interface TakeoversOfClient {
  readonly id: string;
  readonly takeovers: readonly Takeover[];
}

export class Takeovers {
  readonly #clock: Pick<Clock, "nowMs">;
  readonly #byId = new LRUCache<string, readonly Takeover[]>({ max: IDS_MAX });

  constructor(clock: Pick<Clock, "nowMs">) {
    this.#clock = clock;
  }

  add(id: string, host: string): Takeover {
    const takeover = { at: this.#clock.nowMs(), host, wasAlive: false };
    const recent = this.#recentOf(id);
    const earlier = recent.at(-PER_SECOND_MAX);
    if (earlier === undefined || secondOf(earlier) !== secondOf(takeover))
      this.#byId.set(id, recent.concat(takeover).slice(-PER_ID_MAX));
    return takeover;
  }

  /** Returns the recent takeovers of one client id, or of the `limit` ids that are most likely shared. */
  recent(id: string | null, limit: number): TakeoversOfClient[] {
    const ids = id === null ? [...this.#byId.keys()] : [id];
    const ranked = ids.map((one) => {
      const takeovers = this.#recentOf(one);
      return { client: { id: one, takeovers }, rank: suspicion(takeovers) };
    });
    return highest(ranked, limit, ({ rank }) => rank).map(({ client }) => client);
  }

  #recentOf(id: string): readonly Takeover[] {
    const sinceMs = this.#clock.nowMs() - SHARED_ID.withinMs;
    return this.#byId.peek(id)?.filter(({ at }) => at > sinceMs) ?? [];
  }
}

/**
 * Returns a score by which client ids are ranked, because only the highest are reported. Suspicious takeovers
 * weigh far more, so that a shared id ranks above devices that merely reconnect often.
 */
function suspicion(takeovers: readonly Takeover[]): number {
  return takeovers.length + 100 * countSeconds(suspiciousOf(takeovers));
}

function secondOf({ at }: Takeover): number {
  return Math.floor(at / 1_000);
}

/** Returns the number of different seconds in which the takeovers happened. */
export function countSeconds(takeovers: readonly Takeover[]): number {
  return new Set(takeovers.map(secondOf)).size;
}

/**
 * Returns the takeovers that point to a second device: the old connection was still alive, or the id has gone
 * back and forth between two addresses. The second sign covers devices that reset a closed connection, or
 * notice it late. `takeovers` must be sorted oldest first.
 */
export function suspiciousOf(takeovers: readonly Takeover[]): readonly Takeover[] {
  return takeovers.filter(
    ({ wasAlive, host }, at) =>
      wasAlive || (host !== takeovers[at - 1]?.host && host === takeovers[at - 2]?.host),
  );
}
