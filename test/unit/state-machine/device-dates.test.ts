/** Tests the calendar arithmetic with which alarms parse timestamps, because the state machine may not use `Date`. */
import { expect, it } from "vitest";
import { parseDeviceTime } from "../../../src/base/readings/device-time.ts";

it.each([1974, 2000, 2023, 2024, 2100, 2401])(
  "parseDeviceTime agrees with Date on the valid and invalid days of %i",
  (year) => {
    for (let month = 0; month <= 13; month += 1) {
      for (let day = 0; day <= 32; day += 1) {
        const text = [year, month, day].map((part) => String(part).padStart(2, "0")).join("-");
        const date = new Date(Date.UTC(year, month - 1, day));
        expect(parseDeviceTime(text), text).toBe(date.toISOString().startsWith(text) ? date.getTime() : null);
      }
    }
  },
);
