/**
 * Tracks each user's resource usage, so that a node near a limit can reject the largest user first
 * (limits/fair-quota.ts). The totals are derived from the rest of the state, and never affect the result of
 * applying a command.
 */
import { COSTS } from "./footprint.ts";
import { WrittenBytes } from "./written-bytes.ts";

/**
 * The resource usage of one user. The user "" represents anonymous clients, and data that was stored without
 * a user before cluster version 7.
 */
export class Holding {
  readonly user: string;
  /**
   * The number of things, such as topics, sessions and delayed publishes, that count towards this user's
   * usage. The user's counters are dropped when it reaches 0.
   */
  items = 0;
  /**
   * The number of the user's topics, including those that its will messages and delayed messages have yet to
   * create.
   */
  topics = 0;
  /**
   * The number of broker-managed topics, such as client status topics under `$clients/`, that count against
   * this user's quota. They are limited separately from ordinary topics; see `TopicPool`.
   */
  systemTopics = 0;
  retained = 0;
  retainedBytes = 0;
  delayed = 0;
  delayedBytes = 0;
  sessions = 0;
  subscriptions = 0;
  willBytes = 0;
  /**
   * The estimated memory of the user's topics. This and the following fields are in bytes; see footprint.ts.
   */
  topicMemory = 0;
  retainedMemory = 0;
  delayMemory = 0;
  sessionMemory = 0;
  keyMemory = 0;
  /** The part of `memoryBytes` that is allocated outside the V8 heap. */
  outsideBytes = 0;

  constructor(user: string) {
    this.user = user;
  }

  get memoryBytes(): number {
    return this.topicMemory + this.retainedMemory + this.delayMemory + this.sessionMemory + this.keyMemory;
  }
}

/**
 * Memory use in bytes by category, for one user or for all users. Consumers and rules are created by
 * administrators, and are not charged to any user.
 */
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

  /** The estimated memory use of the per-user counters themselves, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return COSTS.holding * this.#byUser.size;
  }

  of(user: string): Readonly<Holding> {
    return this.#byUser.get(user) ?? NOTHING;
  }

  all(): Iterable<Readonly<Holding>> {
    return this.#byUser.values();
  }

  /**
   * Returns the interned user name, so that all of a user's items share one string instead of keeping a copy
   * from each command.
   */
  nameOf(user: string): string {
    return this.#byUser.get(user)?.user ?? user;
  }

  /**
   * Records that `user` owns one more (`sign` is 1) or one fewer (`sign` is -1) object, such as a topic or a
   * session. Returns the user's usage counters, in which the caller must update the counts and bytes for that
   * kind of object.
   */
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

/**
 * The messages that retention must keep for a shared subscription or a consumer: all that match `filter`,
 * from `position` on.
 */
export interface BacklogCursor {
  readonly filter: string;
  readonly position: number;
  /** The id of the shared subscription or consumer, which is unique across both kinds. */
  readonly reader: number;
  readonly user: string;
  /** Whether the messages are kept even beyond the limit on backlogs, at which publishes are refused instead. */
  readonly isLossless?: boolean;
  /** Set if a shared subscription needs QoS 0 messages too, as a consumer always does. */
  readonly hasQos0?: true;
  /** Set if the consumer's backlog is full. The messages after this position are then not kept for it. */
  readonly through?: number;
  /** The filters of topics that are left out, although they match `filter`, which then has a wildcard. */
  readonly except?: readonly string[];
  /**
   * Set if the messages wait for a permission. They are the first to go at the limit on backlogs, and do not keep
   * their topics from eviction, so they never cause a publish to be refused.
   */
  readonly isWithheld?: true;
}
