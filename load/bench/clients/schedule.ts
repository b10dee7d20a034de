/** Publishes messages at a fixed rate, without waiting for acknowledgements. */

/** Milliseconds of the machine's monotonic clock, which all its processes share. */
export const machineMs = (): number => Number(process.hrtime.bigint()) / 1e6;

export interface Schedule {
  /** When the first message is due, on the clock of `machineMs`. */
  readonly startMs: number;
  /** The number of messages per second. */
  readonly rate: number;
  readonly messages: number;
}

export const dueMs = ({ startMs, rate }: Schedule, message: number): number =>
  startMs + (message * 1000) / rate;

/** Publishes each message as soon as it is due, and resolves after the last. */
export function follow(schedule: Schedule, publish: (message: number) => void): Promise<void> {
  return new Promise((resolve) => {
    let next = 0;
    const tick = (): void => {
      for (const nowMs = machineMs(); next < schedule.messages && dueMs(schedule, next) <= nowMs;)
        publish(next++);
      if (next < schedule.messages) setTimeout(tick, Math.max(0, dueMs(schedule, next) - machineMs()));
      else resolve();
    };
    tick();
  });
}
