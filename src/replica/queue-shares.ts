/** Each user's part in the commands that wait for their commit, so that a full queue refuses the user that fills it. */
import { fairRoom, GROWTH_SHARE } from "../base/limits/limits.js";

export interface QueueUse {
  bytes: number;
  commands: number;
}

/** A user floods the queue if it has this part of it. */
const FLOOD_SHARE = 0.75;
/** The limit of the queue's bytes over that of its commands, roughly. */
const COMMAND_BYTES = 320;

export class QueueShares {
  readonly #held = new Map<string, QueueUse>();
  /** The part of `#held` that is in the open batch. */
  #open = new Map<string, QueueUse>();

  /** The user that held most when a command last came. */
  #heaviest = "";

  isFloodedByOther(user: string, used: QueueUse): boolean {
    return user !== this.#heaviest && weightOf(this.#held.get(this.#heaviest)) > FLOOD_SHARE * weightOf(used);
  }

  bytesOf(user: string): number {
    return this.#held.get(user)?.bytes ?? 0;
  }

  hasRoom(user: string, used: QueueUse, max: QueueUse): boolean {
    const held = this.#held.get(user);
    if (held === undefined) return true;
    return (
      fairRoom({ max: max.bytes, used: used.bytes, held: held.bytes }, GROWTH_SHARE) > 0 &&
      fairRoom({ max: max.commands, used: used.commands, held: held.commands }, GROWTH_SHARE) > 0
    );
  }

  take(user: string, bytes: number): void {
    count(this.#held, user, bytes, 1);
    count(this.#open, user, bytes, 1);
    if (user !== this.#heaviest && weightOf(this.#held.get(user)) > weightOf(this.#held.get(this.#heaviest)))
      this.#heaviest = user;
  }

  /** Returns the function that gives back what the batch has taken. */
  closeBatch(): () => void {
    const batch = this.#open;
    if (batch.size > 0) this.#open = new Map();
    else return () => undefined;
    return () => {
      for (const [user, { bytes, commands }] of batch) count(this.#held, user, -bytes, -commands);
    };
  }

  clear(): void {
    this.#held.clear();
    this.#open.clear();
  }
}

function weightOf(use: QueueUse | undefined): number {
  return use === undefined ? 0 : use.bytes + COMMAND_BYTES * use.commands;
}

function count(uses: Map<string, QueueUse>, user: string, bytes: number, commands: number): void {
  const use = uses.get(user);
  if (use === undefined) return void uses.set(user, { bytes, commands });
  use.bytes += bytes;
  use.commands += commands;
  if (use.commands === 0) uses.delete(user);
}
