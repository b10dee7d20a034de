/** Groups and rights as people type them. */
import { ANONYMOUS, EVERYONE, type Right, USERS } from "../../base/access/model.js";
import { ConfigError } from "../../base/errors.js";

export function listOf(text: string): string[] {
  return text.split(",").flatMap((word) => word.trim() || []);
}

/** Where only a group can stand, its `@` may be left out. */
export function groupOf(word: string): string {
  return word.startsWith("@") ? word : `@${word}`;
}

/** Also takes mosquitto's `readwrite`. Throws `ConfigError`. */
export function rightsOf(text: string): readonly Right[] {
  const words = new Set(listOf(text.toLowerCase().replace("readwrite", "read,write")));
  const rights = (["read", "write"] as const).filter((right) => words.has(right));
  if (rights.length > 0 && rights.length === words.size) return rights;
  throw new ConfigError(
    `${JSON.stringify(text)} is not a right: after the user or group comes read (to subscribe), write (to publish) or read,write`,
  );
}

/** The subjects whose grants a user or the members of a group certainly have. `groups` are those that the user has joined. */
export function subjectsOf(name: string, groups: readonly string[] = []): readonly string[] {
  const hasLogin = name !== EVERYONE && name !== ANONYMOUS;
  return [...new Set([name, ...groups, ...(hasLogin ? [USERS] : []), EVERYONE])];
}
