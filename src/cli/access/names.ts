/** Parses group names and permissions from command-line arguments. */
import { ANONYMOUS, EVERYONE, type Right, USERS } from "../../base/access/model.js";
import { ConfigError } from "../../base/errors.js";

export function listOf(text: string): string[] {
  return text.split(",").flatMap((word) => word.trim() || []);
}

/** Returns the group name with a leading `@`, which users may omit in arguments that accept only groups. */
export function groupOf(word: string): string {
  return word.startsWith("@") ? word : `@${word}`;
}

/**
 * Parses a comma-separated list of `read` and `write`, or mosquitto's `readwrite`. Throws `ConfigError` for
 * anything else.
 */
export function rightsOf(text: string): readonly Right[] {
  const words = new Set(listOf(text.toLowerCase().replace("readwrite", "read,write")));
  const rights = (["read", "write"] as const).filter((right) => words.has(right));
  if (rights.length > 0 && rights.length === words.size) return rights;
  throw new ConfigError(
    `${JSON.stringify(text)} is not a permission: after the user or group comes read (to subscribe), write (to publish) or read,write`,
  );
}

/**
 * Returns the users and groups whose grants always apply to the user or group `name`: `name` itself, the
 * `groups` that it has joined, and the matching built-in groups.
 */
export function subjectsOf(name: string, groups: readonly string[] = []): readonly string[] {
  const hasLogin = name !== EVERYONE && name !== ANONYMOUS;
  return [...new Set([name, ...groups, ...(hasLogin ? [USERS] : []), EVERYONE])];
}
