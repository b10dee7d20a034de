/** Tests the dashboard's summary of which notifications cover an alarm rule. */
import { expect, it } from "vitest";
import { coverageOf, isNotification } from "../../../clients/dashboard/src/consumers/coverage.ts";
import type { Consumer } from "../../../clients/js/src/wire.ts";

const PHONE = {
  name: "phone",
  to: "***",
  state: "active",
  filters: ["$alarms/#"],
  lastError: null,
  open: 0,
  dead: 0,
};
const lastError = { message: "404", at: 1 };

it.each<[object, string]>([
  [{}, "sent to phone"],
  [{ filters: ["$alarms/leak/#"] }, "sent to phone"],
  [{ filters: ["orders", "$alarms/+/cellar/+"] }, "sent to phone"],
  [{ lastError }, "sent to phone"],
  [{ filters: ["$alarms/leak/cellar/1"] }, "phone gets only some"],
  [{ filters: ["$alarms/frost/#"] }, "No notification is set up"],
  [{ filters: ["$alarms/leak"] }, "No notification is set up"],
  [{ filters: ["#"], preset: "ntfy" }, "No notification is set up"],
  [{ to: null }, "No notification is set up"],
  [{ link: {} }, "No notification is set up"],
  [{ state: "paused" }, "phone is paused"],
  [{ state: "down" }, "phone is down"],
  [{ lastError, open: 1 }, "phone has failed"],
  [{ lastError, dead: 1 }, "phone has failed"],
])("for a notification with %j, the alarm rule's summary says: %s", (change, text) => {
  const notifications = [{ ...PHONE, ...change } as unknown as Consumer].filter(isNotification);
  expect(coverageOf({ name: "leak", filter: "cellar/+" }, notifications)).toEqual({
    isCovered: text.startsWith("sent"),
    text: expect.stringContaining(text),
  });
});
