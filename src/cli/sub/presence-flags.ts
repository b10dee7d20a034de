/** The flags of a presence, which `sub` and `ticket` share. The node checks their values. */
import { printable, text } from "../../config/kinds.js";

export const presenceFlags = {
  presence: { kind: printable("TOPIC"), help: "keep a retained message on this topic while connected" },
  info: { kind: text("TEXT"), help: "with --presence: text for its readers, up to 1 KiB" },
  grace: { kind: printable("TIME"), help: "with --presence: how long it outlasts the connection (10s)" },
};
