/** Models how timers are shortened after the whole cluster was down. Each outage counts once, and only for timers that were running then. */
import type { Command } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";

/** Returns the new end of a duration. */
type Shorten = (beganMs: number, endsMs: number) => number;

export class Downtime {
  readonly #byStop = new Map<number, Shorten>();

  /** Returns the function by which the command shortens durations, or `null` if it does not. */
  applied(command: Command, result: CommandResult | undefined): Shorten | null {
    if (command.kind !== "count-downtime" || result?.kind !== "done") return null;
    const { stoppedMs, lengthMs } = command;
    if ([...this.#byStop.keys()].some((ms) => ms >= stoppedMs)) return null;
    const shorten: Shorten = (beganMs, endsMs) =>
      beganMs > stoppedMs || endsMs <= stoppedMs ? endsMs : Math.max(stoppedMs + 1, endsMs - lengthMs);
    this.#byStop.set(stoppedMs, shorten);
    return shorten;
  }

  /** Returns every expiry time that a message has had, from the originally stored time to the current time. */
  expiriesOf({ timestampMs, expiresAtMs }: { timestampMs: number; expiresAtMs: number }): number[] {
    const all = [expiresAtMs];
    for (const shorten of this.#byStop.values()) all.push(shorten(timestampMs, all.at(-1)!));
    return all;
  }
}
