/**
 * Builds the advice in memory warnings and errors: which kind of data uses the most memory, and how to free
 * it.
 */
import { formatExactBytes } from "../../../common/units.ts";
import type { Holding, MemoryParts } from "../../state-machine/holdings.ts";

const KINDS = [
  ["topicMemory", "topics", "delete some with `jangada topics delete --prefix PREFIX`"],
  [
    "retainedMemory",
    "retained messages",
    "clear some with empty ones, or with `jangada topics delete --prefix PREFIX`",
  ],
  [
    "delayMemory",
    "delayed messages",
    "cancel some with `jangada delayed clear FILTER` or `jangada delayed clear --of USER`",
  ],
  [
    "sessionMemory",
    "sessions with their subscriptions and wills",
    "end some with `jangada sessions rm CLIENT-ID`",
  ],
  [
    "keyMemory",
    "idempotency keys",
    "send fewer; a key is forgotten after a day, or when its topic is deleted",
  ],
  ["consumerMemory", "consumers", "remove some with `jangada consumer rm NAME`"],
  ["ruleMemory", "users and grants", "replace many grants by one for a group"],
] as const;

/**
 * Returns a sentence that names what uses the most memory and how to free it. If that is a kind of stored
 * data and `holdings` is given, the sentence also names the user who has the most of that kind. Finding the
 * user requires a scan of all users, and the name must not be shown to other users.
 */
export function memoryAdvice(
  parts: MemoryParts,
  clientBytes: number,
  holdings: Iterable<Readonly<Holding>> = [],
): string {
  const [part, name, remedy] = KINDS.reduce((one, other) =>
    (parts[other[0]] ?? 0) > (parts[one[0]] ?? 0) ? other : one,
  );
  const bytes = parts[part] ?? 0;
  if (clientBytes > bytes)
    return `connections and their filters take most (${formatExactBytes(Math.round(clientBytes))}): close some, or move them to another node`;
  let largest = { user: "", bytes: 0 };
  for (const holding of holdings) {
    const held = (holding as MemoryParts)[part] ?? 0;
    if (held > largest.bytes) largest = { user: holding.user, bytes: held };
  }
  const whose =
    largest.user === ""
      ? ""
      : `, of which the user ${JSON.stringify(largest.user)} has ${formatExactBytes(largest.bytes)}`;
  return `${name} take most (${formatExactBytes(bytes)}${whose}): ${remedy}`;
}
