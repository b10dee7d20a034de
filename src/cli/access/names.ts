/** Parses group names and permissions from command-line arguments. */
import type { NewGrant } from "../../../clients/js/src/wire.ts";
import { ANONYMOUS, EVERYONE, PERMISSIONS, type Permission, USERS } from "../../base/access/model.ts";
import { ConfigError } from "../../base/errors.ts";

export function splitCommaList(text: string): string[] {
  return text.split(",").flatMap((word) => word.trim() || []);
}

/** Returns the group name with a leading `@`, which users may omit in arguments that accept only groups. */
export function groupOf(word: string): string {
  return word.startsWith("@") ? word : `@${word}`;
}

/**
 * Parses a comma-separated list of permissions, in which mosquitto's `readwrite` is accepted too. Throws
 * `ConfigError` for anything else.
 */
export function parsePermissions(text: string): readonly Permission[] {
  const words = new Set(splitCommaList(text.toLowerCase().replace("readwrite", "read,write")));
  const permissions = PERMISSIONS.filter((permission) => words.has(permission));
  if (permissions.length > 0 && permissions.length === words.size) return permissions;
  throw new ConfigError(
    `${JSON.stringify(text)} is not a permission: after the user or group comes read (to subscribe), write (to publish), publisher (to see who published) or several, such as read,write`,
  );
}

/** The arguments with which the commands name a grant or a deny rule. */
export const RULE_ARGUMENTS: readonly string[] = ["WHO", "read|write|read,write", "FILTER"];

/** Parses the arguments that `RULE_ARGUMENTS` names. Throws `ConfigError` for an unknown permission. */
export function parseRule([to = "", permissions = "", filter = ""]: readonly string[]): NewGrant {
  return { to, rights: parsePermissions(permissions), filter };
}

/**
 * Returns the users and groups whose grants always apply to the user or group `name`: `name` itself, the
 * `groups` that it has joined, and the matching built-in groups.
 */
export function subjectsOf(name: string, groups: readonly string[] = []): readonly string[] {
  const isAuthenticated = name !== EVERYONE && name !== ANONYMOUS;
  return [...new Set([name, ...groups, ...(isAuthenticated ? [USERS] : []), EVERYONE])];
}
