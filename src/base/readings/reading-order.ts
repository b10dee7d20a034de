/**
 * Tells a device's current readings from its late ones, such as those that it buffered while it was offline.
 * Alarms use this in the state machine, so a change to its results requires a new cluster version.
 */

/** The times of a reading, in milliseconds since 1970. */
export interface ReadingTimes {
  /** The timestamp that the device gave the reading, or `null` if there is no valid one. */
  readonly deviceMs: number | null;
  readonly storedMs: number;
}

/** How far a current reading's timestamp may lag behind its storage, due to rounding and network delay. */
const DELAY_MS = 5_000;
/**
 * How long late readings must keep arriving in real time before the device's clock is assumed to have been
 * set back. Its readings are then accepted again.
 */
const SET_BACK_AFTER_MS = 60_000;
/** Timestamps that change more than this many times as fast as real time belong to a backlog. */
const CLOCK_RATE_MAX = 2;
/** How many of a topic's last messages are searched for its current reading. */
export const SEARCHED_MESSAGES_MAX = 100;

/**
 * Follows the readings of one device. A reading is late if it is older than the newest one so far. A wrong
 * clock cannot make all further readings late:
 *
 * - A timestamp in the future counts as the time of storage.
 * - If only older readings arrive for a minute, and their timestamps change no faster than a clock, then the
 *   clock was set back or is stuck. A backlog is sent much faster than it was recorded.
 */
export class ReadingOrder {
  /** The time of the newest reading, in milliseconds since 1970. */
  newestMs = 0;
  /** Whether any reading had a timestamp from the device. */
  hasTimestamps = false;
  /**
   * The first of the consecutive late readings whose timestamps advance at about the speed of real time, or
   * `null` if the last reading was not late. A long run of them means that the device's clock was set back.
   */
  lateSince: { readonly deviceMs: number; readonly storedMs: number } | null = null;

  /** Records the next reading. Returns true if it is current, and false if it is late. */
  accept({ deviceMs, storedMs }: ReadingTimes): boolean {
    // The newest time is in the future if the cluster's own date has been corrected backwards.
    const newestMs = Math.min(this.newestMs, storedMs);
    this.hasTimestamps ||= deviceMs !== null;
    if (deviceMs === null || deviceMs > storedMs) this.newestMs = Math.max(newestMs, storedMs - DELAY_MS);
    else if (deviceMs >= newestMs || this.#timeAtClockRate(deviceMs, storedMs) >= SET_BACK_AFTER_MS)
      this.newestMs = deviceMs;
    else return false;
    this.lateSince = null;
    return true;
  }

  /**
   * Records a late reading. Returns for how many milliseconds the timestamps of late readings have advanced
   * at about the speed of real time, which suggests a wrong clock instead of a backlog.
   */
  #timeAtClockRate(deviceMs: number, storedMs: number): number {
    if (this.lateSince !== null) {
      const elapsedMs = storedMs - this.lateSince.storedMs;
      const changeMs = Math.abs(deviceMs - this.lateSince.deviceMs);
      if (changeMs <= CLOCK_RATE_MAX * elapsedMs + DELAY_MS) return elapsedMs;
    }
    this.lateSince = { deviceMs, storedMs };
    return 0;
  }
}

/** Returns when a reading was taken: its timestamp if it was sent with a delay, or else its time of storage. */
export function takenAtMs({ deviceMs, storedMs }: ReadingTimes): number {
  return deviceMs !== null && deviceMs < storedMs - DELAY_MS ? deviceMs : storedMs;
}

/** Returns the timestamp of a reading that was sent with a delay, or `null` for any other reading. */
export function delayedTimeOf(times: ReadingTimes): { readonly takenMs: number } | null {
  const takenMs = takenAtMs(times);
  return takenMs < times.storedMs ? { takenMs } : null;
}

/** Removes the late readings from a topic's messages, which must be in the order of storage. */
export function withoutLate<Message>(
  messages: readonly Message[],
  timesOf: (message: Message) => ReadingTimes,
): Message[] {
  const order = new ReadingOrder();
  return messages.filter((message) => order.accept(timesOf(message)));
}
