/**
 * The flags with which an SSE subscriber shows others that it is online, through a retained message that
 * exists while it is connected. `jangada sub` and `jangada ticket` both accept them. The node validates their
 * values.
 */
import { printable, text } from "../../config/kinds.ts";

export const presenceFlags = {
  presence: {
    kind: printable("TOPIC"),
    help: "announce this subscriber as online: keep a retained message on this topic for as long as the stream is open",
  },
  info: {
    kind: text("TEXT"),
    help: "with --presence, a text of up to 1 KiB to put in that message, such as a name",
  },
  grace: {
    kind: printable("TIME"),
    help: "with --presence, how long that message stays after the stream closes (default: 10s)",
  },
};
