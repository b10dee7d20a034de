/** Warns about timestamps in the input of `jangada pub --records` that may not have the intended effect. */

import { DAY_MS } from "../../../common/units.ts";
import { parseDeviceTime } from "../../base/readings/device-time.ts";
import { note, oneLine } from "../base/output.ts";

const QUOTED_CHARACTERS_MAX = 60;

/** Prints each kind of warning once, for the first record that it applies to. */
export class RecordWarnings {
  #hasInvalid = false;
  #hasOld = false;

  /** Checks the timestamp of a published record. It is `undefined` if the record has none. */
  check(timestamp: unknown): void {
    if (timestamp === undefined) return;
    const timeMs = typeof timestamp === "object" ? null : parseDeviceTime(String(timestamp));
    if (timeMs === null && !this.#hasInvalid) {
      this.#hasInvalid = true;
      const quoted = oneLine(JSON.stringify(timestamp).slice(0, QUOTED_CHARACTERS_MAX));
      note(
        `the timestamp ${quoted} is not a valid time, so such records are published but cannot be charted at their time. Use RFC 3339 or a Unix time after 1973; jangada import csv reads other formats`,
      );
    } else if (timeMs !== null && timeMs < Date.now() - DAY_MS && !this.#hasOld) {
      this.#hasOld = true;
      note(
        "records older than a day are published as new messages: they reach subscribers, consumers and alarms, and retention applies to them. To store old readings as history, use jangada import",
      );
    }
  }
}
