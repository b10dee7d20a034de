/**
 * Describes the resources that a command needs, so that one that does not fit can be rejected. A node checks
 * memory, disk space and user quotas before it proposes the command. The state machine checks cluster-wide
 * limits when it applies the command (topics/rules/capacity.ts).
 */
import type { Failed } from "./effects.ts";
import type { PublishCommand } from "./topics/commands.ts";

/** The messages that a command writes to one topic. A missing topic is created if `autoCreate` is set. */
export interface TopicWrite extends Pick<PublishCommand, "topic" | "autoCreate" | "messages"> {
  /**
   * Present if the messages are to be published later. `bodyBytes` is the encoded size of the delayed publish,
   * and `replaced` is the pending one that it replaces. `refusal` is the error to return if its due time is invalid.
   */
  readonly delay?: {
    readonly bodyBytes: number;
    readonly replaced: { readonly count: number; readonly bodyBytes: number } | undefined;
    readonly refusal: Failed | null;
  };
  /**
   * Whether the broker publishes the messages itself, as for a will message. No client is waiting to be told
   * of a rejection, so they are accepted even if their retention rule has reached its size limit. They still
   * count towards that limit.
   */
  readonly isBrokerInitiated?: boolean;
  /** Whether the publisher cannot be told of a refusal. A consumer's full backlog then does not refuse the write. */
  readonly cannotBeTold?: true | undefined;
}

/** The memory that a command adds to the state, as estimated by footprint.ts. */
export interface Growth {
  /**
   * How long the memory stays in use. "lasting" memory stays until its data is deleted. "passing" memory is
   * freed during normal operation, as with idempotency keys and the messages of shared subscriptions.
   * "session" memory belongs to a connection, as with a non-persistent session or a will message.
   */
  readonly kind: "lasting" | "passing" | "session";
  readonly bytes: number;
  /**
   * Whether the command is an MQTT CONNECT that is exempt from the user's memory quota. That requires that it
   * uses little memory and frees it on disconnect. A CONNECT whose will message would create a topic, for
   * example, does not qualify.
   */
  readonly leavesNothing?: boolean;
}

/** The limited resources that all users share. Each is also the name of a per-user counter in `Holding`. */
export type ResourcePool =
  | "topics"
  | "systemTopics"
  | "retained"
  | "retainedBytes"
  | "delayed"
  | "delayedBytes"
  | "sessions"
  | "subscriptions"
  | "willBytes";

export interface Demand {
  readonly pool: ResourcePool;
  /**
   * How much more of the limited resource, such as topics or retained bytes, the command needs. It is 0 or
   * negative if the command replaces existing data with data that is no larger.
   */
  readonly more: number;
  /** How much of the limited resource, such as topics or sessions, all users together currently use. */
  readonly used: number;
  readonly max: number;
  /**
   * Whether the command only updates existing data, for example by replacing a message with one of similar
   * size. Updates get a higher quota (`WORK_QUOTA`), so a user who may add nothing new can still make them.
   */
  readonly isWork?: boolean;
  /**
   * The name of the topic, if the resource that the command needs is a new topic. With it, several pending
   * writes that would create the same topic count only once against the topic limit.
   */
  readonly topic?: string;
}

/**
 * How many bytes a retained or delayed message may grow when it is replaced on a node that is out of
 * capacity. Devices can thus keep updating a status whose length varies slightly. An additional retained
 * message always needs more memory than this, so it is still rejected.
 */
export const JITTER_BYTES = 128;

/**
 * The maximum bytes of due delayed messages published per log entry. The same limit applies separately to
 * will messages. Publishing stops after the message or batch that exceeds it.
 */
export const DUE_BYTES_PER_ENVELOPE_MAX = 4 * 1024 * 1024;

const NO_WRITES: readonly TopicWrite[] = [];

/**
 * Accumulates the resources that a command needs. Each check adds to it, so a composite command needs the sum
 * of its parts. A duplicate command adds nothing.
 */
export class Needs {
  #writes: TopicWrite[] | null = null;
  readonly demands: Demand[] = [];
  memory: Growth | null = null;
  /**
   * The bytes that applying the command writes to disk in addition to the command itself. Examples are the
   * document that a JSON merge patch produces, and the publisher's identity that is stored with each delayed
   * publish.
   */
  causedBytes = 0;
  /**
   * The user whose quotas apply if the command does not name its sender. For a SUBSCRIBE, for example, it is
   * the session's user.
   */
  user = "";
  /**
   * Whether the command may be a client's retry of a message that is already stored, and so need no space.
   * This is assumed of every command with a QoS 2 packet identifier or an idempotency key, because this node
   * may not have applied the first attempt yet.
   */
  mayBeRepeat = false;
  /**
   * Whether the command bundles several writes, as a transaction does. Its resource limits are then checked
   * only after its preconditions, so that a client hears of a failed precondition first. An error about a
   * limit also says which topic exceeded it.
   */
  hasParts = false;
  /**
   * The error to return if a transaction's writes conflict with each other, as when two delayed messages have
   * the same topic and key. It is `null` if they do not.
   */
  contradiction: Failed | null = null;

  get writes(): readonly TopicWrite[] {
    return this.#writes ?? NO_WRITES;
  }

  addWrite(write: TopicWrite): void {
    // Most commands have one write, and pushing onto an empty array would allocate space for 17.
    if (this.#writes === null) this.#writes = [write];
    else this.#writes.push(write);
  }

  /**
   * Adds `bytes` to the memory that the command needs. `kind` says how long that memory stays in use. If any
   * addition stays until its data is deleted ("lasting"), the whole total is treated that way.
   */
  grow(kind: Growth["kind"], bytes: number): void {
    if (bytes <= 0) return;
    const { memory } = this;
    this.memory =
      memory === null
        ? { kind, bytes }
        : { kind: kind === "lasting" ? kind : memory.kind, bytes: memory.bytes + bytes };
  }
}
