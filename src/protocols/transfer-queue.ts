/**
 * Applies backpressure to large MQTT packets and request bodies, so that their unread data stays with the clients.
 * Once they hold much memory, they are paused and continue one at a time, in fair order. None continues while enough
 * complete ones wait for their turn to write.
 *
 * An upload over a slow link would spend its turn waiting for data, and a few of those each second would
 * delay all others. Its turn therefore ends early, if the memory suffices to complete the next upload too.
 */
import { CROWDED_UPLOAD_BYTES } from "../base/limits/buffer-pool.js";
import type { Cancel, Clock } from "../base/runtime/clock.js";
import { FairOrder, Flow } from "../replica/scheduling/fair-order.js";

/** An upload of at most this size is never paused here, so small requests do not wait. */
export const UNPAUSED_BYTES_MAX = 64 * 1024;
/** If an upload takes longer than this to complete its turn, the next one continues too. */
const TURN_MS = 250;
/** The interval at which the progress of the current turn is checked. */
const TICK_MS = 10;
/** An upload that receives fewer bytes than this in `TICK_MS` has a slow client or link, and may lose its turn. */
const TICK_BYTES_MIN = 16 * 1024;
/**
 * The number of such ticks in a row after which an upload counts as slow. One is not enough, because a busy
 * node can run a timer before it has read from the socket.
 */
const SLOW_TICKS = 2;
/** No upload of a user starts while its complete ones hold this much, because those may wait long for their turns. */
const USER_BYTES_MAX = CROWDED_UPLOAD_BYTES / 3;

interface Pausable {
  pause(): void;
  /** Continues to read, after a pause of `waitedMs`. */
  resume(waitedMs: number): void;
}

/** One large packet or body, from its first bytes until it is submitted. */
export class Upload extends Flow {
  readonly user: string;
  readonly source: Pausable;
  heldBytes = 0;
  /** The most that it can still receive. At 0 it is complete. */
  missingBytes = Number.POSITIVE_INFINITY;
  pausedAtMs = 0;

  constructor(user: string, source: Pausable) {
    super();
    this.user = user;
    this.source = source;
  }
}

interface Turn {
  readonly upload: Upload;
  readonly endMs: number;
  /** The bytes that the upload was missing at the last tick. */
  missingBytes: number;
  slowTicks: number;
}

export class UploadQueue {
  readonly #clock: Clock;
  readonly #freeBytes: () => number;
  readonly #paused = new FairOrder<Upload>();
  /** The incomplete uploads whose turn has come. They are not paused again. */
  readonly #admitted = new Set<Upload>();
  #heldBytes = 0;
  #completeBytes = 0;
  readonly #completeBytesByUser = new Map<string, number>();
  #turn: Turn | null = null;
  #cancelTimer: Cancel | null = null;

  /** `freeBytes` returns by how much the uploads can grow before one is dropped. */
  constructor(clock: Clock, freeBytes: () => number) {
    this.#clock = clock;
    this.#freeBytes = freeBytes;
  }

  /** Records an upload's progress, and pauses it if the node has no capacity for more. */
  received(upload: Upload, heldBytes: number, missingBytes: number): void {
    this.#count(upload, heldBytes, missingBytes);
    // An upload never overtakes paused ones, or each client's next upload could take the memory of its last for ever.
    const mustQueue = this.#isCrowded || this.#paused.size > 0;
    if (missingBytes === 0) this.#leave(upload);
    else if (mustQueue && !upload.isWaiting && !this.#admitted.has(upload)) {
      upload.source.pause();
      upload.pausedAtMs = this.#clock.monotonicMs();
      this.#paused.add(upload, missingBytes);
      this.#cancelTimer ??= this.#clock.every(TICK_MS, () => this.#tick());
      this.#clock.soon(() => this.#advance());
    }
  }

  /** Removes an upload that was submitted, refused or aborted. */
  ended(upload: Upload): void {
    this.#count(upload, 0, 0);
    this.#leave(upload);
  }

  get #isCrowded(): boolean {
    return this.#heldBytes > CROWDED_UPLOAD_BYTES;
  }

  #count(upload: Upload, heldBytes: number, missingBytes: number): void {
    this.#heldBytes += heldBytes - upload.heldBytes;
    if (upload.missingBytes === 0) this.#countComplete(upload.user, -upload.heldBytes);
    if (missingBytes === 0) this.#countComplete(upload.user, heldBytes);
    upload.heldBytes = heldBytes;
    upload.missingBytes = missingBytes;
  }

  #countComplete(user: string, bytes: number): void {
    this.#completeBytes += bytes;
    const ofUser = (this.#completeBytesByUser.get(user) ?? 0) + bytes;
    if (ofUser === 0) this.#completeBytesByUser.delete(user);
    else this.#completeBytesByUser.set(user, ofUser);
  }

  #leave(upload: Upload): void {
    if (upload.isWaiting) this.#resume(upload, 0);
    this.#admitted.delete(upload);
    if (this.#turn?.upload === upload) this.#turn = null;
    if (this.#paused.size > 0) this.#clock.soon(() => this.#advance());
  }

  #resume(upload: Upload, chargedBytes: number): void {
    this.#paused.remove(upload, chargedBytes);
    upload.source.resume(this.#clock.monotonicMs() - upload.pausedAtMs);
  }

  #tick(): void {
    const turn = this.#turn;
    if (turn !== null) {
      const { missingBytes } = turn.upload;
      turn.slowTicks = turn.missingBytes - missingBytes < TICK_BYTES_MIN ? turn.slowTicks + 1 : 0;
      turn.missingBytes = missingBytes;
    }
    this.#advance();
  }

  /** Returns whether the current turn has ended for the `next` upload. */
  #isTurnFree(next: Upload, nowMs: number): boolean {
    if (this.#completeBytes > CROWDED_UPLOAD_BYTES) return false;
    if (this.#turn === null || nowMs >= this.#turn.endMs) return true;
    if (this.#turn.slowTicks < SLOW_TICKS) return false;
    let neededBytes = next.missingBytes;
    for (const { missingBytes } of this.#admitted) neededBytes += missingBytes;
    return neededBytes <= this.#freeBytes();
  }

  #advance(): void {
    const nowMs = this.#clock.monotonicMs();
    const mayStart = (user: string): boolean => (this.#completeBytesByUser.get(user) ?? 0) <= USER_BYTES_MAX;
    while (this.#paused.size > 0) {
      const upload = this.#isCrowded ? this.#paused.firstOf(mayStart) : this.#paused.first;
      if (upload === undefined) return;
      const { missingBytes } = upload;
      if (this.#isTurnFree(upload, nowMs)) {
        this.#admitted.add(upload);
        this.#turn = { upload, endMs: nowMs + TURN_MS, missingBytes, slowTicks: 0 };
      } else if (this.#isCrowded) return;
      this.#resume(upload, missingBytes);
    }
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }
}
