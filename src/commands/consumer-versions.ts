import type { ConsumerCommand } from "./command.js";

/** Whether the command needs version 7, and so behaviour 7. */
export function isNewConsumerCommand(command: ConsumerCommand): boolean {
  switch (command.kind) {
    case "put-consumer": {
      const { workers, hasOwnRetries, giveUpMs } = command.settings;
      return (workers ?? hasOwnRetries ?? giveUpMs) !== undefined;
    }
    case "ack":
      return command.acks.some(({ outcome }) => outcome === "failed");
    case "fill":
      return command.asOf !== undefined;
    default:
      return command.kind === "fill-lanes" || command.kind === "steer-job";
  }
}
