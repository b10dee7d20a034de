/**
 * How much of the state each user holds, so that a node can refuse the largest user first (limits/fair-share.ts). The sums are
 * derived from the other parts of the state, and decide no result of a command.
 */
import { COSTS } from "./footprint.js";
import { WrittenBytes } from "./written-bytes.js";

/** The user "" stands for the clients without a login, and for what was stored without a user before behaviour 7. */
export class Holding {
  readonly user: string;
  /** The things that are counted here. The holding ends with the last. */
  items = 0;
  /** Includes the missing topics that the user's wills and delayed messages will make. */
  topics = 0;
  /** See `TopicPool`. */
  systemTopics = 0;
  retained = 0;
  retainedBytes = 0;
  delayed = 0;
  delayedBytes = 0;
  sessions = 0;
  subscriptions = 0;
  willBytes = 0;
  /** Bytes of memory; see footprint.ts. */
  topicMemory = 0;
  retainedMemory = 0;
  delayMemory = 0;
  sessionMemory = 0;
  keyMemory = 0;
  /** The part of `memoryBytes` that lies outside the heap. */
  outsideBytes = 0;

  constructor(user: string) {
    this.user = user;
  }

  get memoryBytes(): number {
    return this.topicMemory + this.retainedMemory + this.delayMemory + this.sessionMemory + this.keyMemory;
  }
}

/** The bytes of memory by kind, of one user or of all. Consumers and rules are made by administrators, and count to no user. */
export interface MemoryParts
  extends Readonly<
    Pick<Holding, "topicMemory" | "retainedMemory" | "delayMemory" | "sessionMemory" | "keyMemory">
  > {
  readonly consumerMemory?: number;
  readonly ruleMemory?: number;
}

const NOTHING: Readonly<Holding> = new Holding("");

export class Holdings {
  readonly written = new WrittenBytes();
  readonly #byUser = new Map<string, Holding>();

  /** See footprint.ts. */
  get memoryBytes(): number {
    return COSTS.holding * this.#byUser.size;
  }

  of(user: string): Readonly<Holding> {
    return this.#byUser.get(user) ?? NOTHING;
  }

  all(): Iterable<Readonly<Holding>> {
    return this.#byUser.values();
  }

  /** One string for all of a user's items, in place of a copy from each command. */
  nameOf(user: string): string {
    return this.#byUser.get(user)?.user ?? user;
  }

  /** Counts an item in or out, and returns the holding whose sums the caller has to adjust. */
  count(user: string, sign: 1 | -1): Holding {
    let holding = this.#byUser.get(user);
    if (holding === undefined) {
      holding = new Holding(user);
      this.#byUser.set(user, holding);
    }
    holding.items += sign;
    if (holding.items === 0) this.#byUser.delete(user);
    return holding;
  }
}

/** The messages that retention must keep for a share or a consumer: all that match the filter, from the position on. */
export interface BacklogCursor {
  readonly filter: string;
  readonly position: number;
  /** The number of the share or the consumer; no two of them have the same. */
  readonly reader: number;
  readonly user: string;
}
