/** The flags of a presence, which `sub` and `ticket` share. */

import type { PresenceOptions } from "../../../clients/js/src/stream-options.js";
import { duration, printable, text } from "../../config/kinds.js";
import { limits } from "../../limits/limits.js";
import type { Given } from "../base/command.js";

export const presenceFlags = {
  presence: { kind: printable("TOPIC"), help: "keep a retained message on this topic while connected" },
  info: { kind: text("TEXT"), help: "with --presence: text for its readers, up to 1 KiB" },
  grace: {
    kind: duration(0, limits.presenceGraceMsMax),
    help: "with --presence: how long it outlasts the connection (10s)",
  },
};

export function presenceOf({ presence, info, grace }: Given<typeof presenceFlags>): PresenceOptions {
  return { presence, info, grace: grace === undefined ? undefined : grace / 1_000 };
}
