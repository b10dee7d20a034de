/**
 * What a command will store, as its check finds it in the state. The node that submits the command refuses it by this for a lack of
 * memory, disk or fair share, and the machine by this for the ceilings and budgets that all nodes share (topics/rules/room.ts).
 */
import type { Failed } from "./effects.js";
import type { PublishCommand } from "./topics/commands.js";

/** Messages for one topic, which is made if it is missing and `autoCreate` allows that. */
export interface TopicWrite extends Pick<PublishCommand, "topic" | "autoCreate" | "messages"> {
  /** They wait under this key, in a body of this length. */
  readonly delay?: { readonly key: string; readonly bodyBytes: number; readonly refusal: Failed | null };
  /** No client waits for an answer, as with a will. It counts against a budget, but passes a full one. */
  readonly isOwed?: boolean;
}

/** Memory, as footprint.ts counts it. */
export interface Growth {
  /**
   * "lasting" stays until it is deleted. "passing" comes and goes with ordinary work: idempotency keys, the messages of shares. "session" comes with a
   * connection: a session that is not kept, or a will.
   */
  readonly kind: "lasting" | "passing" | "session";
  readonly bytes: number;
  /** It is small, and goes when the connection ends. */
  readonly leavesNothing?: boolean;
}

/** The counted limits that all users share. Each is also a sum of a `Holding`. */
export type Pool =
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
  readonly pool: Pool;
  /** 0 or less for a replacement that is no larger. */
  readonly more: number;
  /** By all users. */
  readonly used: number;
  readonly max: number;
  /** See `WORK_SHARE`. */
  readonly isWork?: boolean;
  /** The new topic, which several writes and several commands in flight make only once. */
  readonly topic?: string;
}

/** A device's state varies in length, so a replacement may be this much longer and still pass. A first retained message costs more. */
export const JITTER_BYTES = 128;

/** What one envelope publishes of the delays that are due, and again of wills. The message or batch that passes it is the last. */
export const DUE_BYTES_PER_ENVELOPE_MAX = 4 * 1024 * 1024;

/** A check adds to it, so that a command which is made of others needs the sum of their checks. A repeat adds nothing. */
export class Needs {
  readonly writes: TopicWrite[] = [];
  readonly demands: Demand[] = [];
  memory: Growth | null = null;
  /** What it has written to the disk beyond its own bytes: the result of a patch, the login in each delay. */
  causedBytes = 0;
  /** The user to whom all this counts if the command is submitted without a login. */
  user = "";
  /** It has a receipt or an idempotency key. A node that lags may not have seen the first try. */
  mayBeRepeat = false;
  /** It is made of others. It asks for room itself, after its own conditions, and a refusal names the write. */
  hasParts = false;
  /** Its parts contradict each other, so no room would help. */
  contradiction: Failed | null = null;

  /** The whole lasts if any part does. */
  grow(kind: Growth["kind"], bytes: number): void {
    if (bytes <= 0) return;
    const { memory } = this;
    this.memory =
      memory === null
        ? { kind, bytes }
        : { kind: kind === "lasting" ? kind : memory.kind, bytes: memory.bytes + bytes };
  }
}
