/** Decides which commands a node refuses while its disk is full. */
import { addsRule } from "../access/check.js";
import type { Command } from "./command.js";

/** Whether a command adds stored data. Deleting, ending and acknowledging stay allowed, or a full disk would stay full. */
export function needsRoom(command: Command): boolean {
  switch (command.kind) {
    case "publish":
      // An empty retained message deletes the stored one (MQTT 5.0, 3.3.1.3).
      return command.messages.some(({ retain, payload }) => !retain || payload.byteLength > 0);
    case "change-access":
      return command.changes.some(addsRule);
    case "put-consumer":
      return command.revision === 0;
    case "bury":
    case "receive":
    case "hold-presence":
    case "delay":
    case "create-topic":
    case "open-session":
    case "subscribe":
      return true;
    case "release-presence":
    case "announce-clients":
    case "delete-consumer":
    case "pull":
    case "ack":
    case "fill":
    case "fill-lanes":
    case "steer-job":
    case "claim-push":
    case "report-push":
    case "genesis":
    case "log-out":
    case "cancel-delay":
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
    case "admit-edge":
      return false;
  }
}

/** Whether a command is worth the last bytes of a disk. */
export function freesRoom({ kind }: Command): boolean {
  return kind === "delete-topic" || kind === "update-topic" || kind === "delete-consumer";
}
