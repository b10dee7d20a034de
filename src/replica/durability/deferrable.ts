/**
 * Decides which log entries `--durability acked` may apply before they are on disk. Losing such an entry must
 * lose nothing but QoS 0 messages, so its commands and everything that they trigger have to be checked.
 */
import { decodeEnvelope } from "../../commands/decode.ts";
import type { Command } from "../../state-machine/command.ts";
import type { Machine } from "../../state-machine/machine.ts";

/** Returns whether the sync of the next entries that `machine` will apply may be deferred. */
export function areDeferrable(machine: Machine, entries: readonly { readonly data: Uint8Array }[]): boolean {
  const dueMs = machine.nextDueMs();
  // A message in one entry can start a timer that fires with the next, which `dueMs` does not show.
  if (entries.length > 1 && machine.reactionMayStartTimer()) return false;
  return entries.every(({ data }) => {
    const { timeMs, commands } = decodeEnvelope(data);
    // Any entry fires the timers that are due, which publish will messages and delayed messages at any QoS.
    if (dueMs !== 0 && dueMs <= Math.max(timeMs, machine.timeMs)) return false;
    return commands.every((command) => isDeferrable(machine, command));
  });
}

function isDeferrable(machine: Machine, command: Command): boolean {
  // A publish without a session comes over HTTP, and gets a response whatever its QoS.
  if (command.kind !== "publish" || command.sessionNumber === 0) return false;
  // A refused message becomes a dead letter, which is delivered at QoS 1.
  if (command.violation !== undefined || machine.mayBeRefused(command)) return false;
  return command.messages.every((message) => message.qos === 0) && !machine.reactionNeedsSync(command);
}
