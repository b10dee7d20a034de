/** Which commands a node takes though its disk is full: those that make room there, or end something. They cost a line in the log. */
import { addsRule } from "../access/check.js";
import type { Command } from "./command.js";

/** Whether a command makes what is kept grow. One that deletes, ends or acknowledges does not: without it a full disk would stay full. */
export function needsRoom(command: Command): boolean {
  switch (command.kind) {
    case "publish":
      // What deletes a retained message (MQTT 5.0, 3.3.1.3) is a message itself, and an empty one.
      return command.messages.some(({ retain, payload }) => !retain || payload.byteLength > 0);
    case "change-access":
      return command.changes.some(addsRule);
    case "create-topic":
    case "genesis":
    case "open-session":
    case "subscribe":
      return true;
    case "update-topic":
    case "delete-topic":
    case "close-session":
    case "displace-session":
    case "unsubscribe":
    case "release":
    case "progress":
    case "node-up":
    case "node-down":
    case "tick":
    case "adopt-behaviour":
    case "end-topics":
      return false;
  }
}
