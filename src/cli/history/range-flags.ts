/** The flags that select a range of messages for `jangada history` and `jangada series`. */

import { limits } from "../../base/limits/limits.ts";
import { count, printable } from "../../config/kinds.ts";

export const rangeFlags = {
  since: {
    kind: printable("TIME"),
    help: "only the messages since this time, such as 30d (ago) or 2030-01-31T18:00:00Z",
  },
  before: { kind: printable("TIME"), help: "only the messages before this time, or before this event id" },
  last: { kind: count(0, limits.lastMax), help: "only the last N messages in the range" },
};
