/**
 * Functions that call a node's `/access` HTTP routes, which manage users and permissions. Several CLI
 * commands use them.
 */

import type { Optional } from "../../../clients/js/src/administration/consumer-types.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { quoted } from "../../../common/format.ts";
import { limits } from "../../base/limits/limits.ts";
import { counted } from "../base/output.ts";
import { call, clientOf, rowsOf } from "../remote/api.ts";

const USER = { name: "string", hasPassword: "boolean", groups: "array", blocked: "boolean" } as const;

/** Yields the users whose names start with `prefix`, sorted by name. Fetches `limit` users per request. */
export function usersOf(
  base: URL,
  prefix?: string,
  limit: number = limits.listLimitMax,
): AsyncGenerator<Wire.User, void, void> {
  return rowsOf(
    base,
    { path: "access/users", query: { prefix }, field: "users", cursorName: "after", limit },
    USER,
  );
}

export async function findUser(base: URL, name: string): Promise<Wire.User | undefined> {
  // The first result of a prefix search is enough, because an exact match sorts before all longer names.
  const { value } = await usersOf(base, name, 1).next();
  return value?.name === name ? value : undefined;
}

export function addUser(base: URL, body: Optional<Wire.NewUser>, force?: boolean): Promise<Wire.AddedUser> {
  const shape = { name: "string", groups: "array", closed: "boolean" } as const;
  return call(base, "POST access/users", shape, { query: { force }, body });
}

export function importAccess(base: URL, body: Optional<Wire.AccessImport>): Promise<Wire.ImportedAccess> {
  return call(base, "POST access/import", { users: "number", grants: "number", closed: "boolean" }, { body });
}

/** Formats what an import of mosquitto's files has added, or would add in a dry run. */
export function formatImported(
  isDry: boolean,
  { users, grants, denyRules = 0 }: Pick<Wire.ImportedAccess, "users" | "grants" | "denyRules">,
): string {
  const parts = [counted(users, "user"), counted(grants, "grant")];
  if (denyRules > 0) parts.push(counted(denyRules, "deny rule"));
  return `${isDry ? "would import" : "imported"} ${parts.slice(0, -1).join(", ")} and ${parts.at(-1)}`;
}

export async function grantsTo(base: URL, subjects: readonly string[]): Promise<readonly Wire.Grant[]> {
  const lists: Wire.Grant[][] = [];
  for (const to of subjects) lists.push(await clientOf(base).grants.list(to));
  return lists.flat();
}

/** Returns the deny rules of users and groups. */
export async function denyRulesTo(base: URL, subjects: readonly string[]): Promise<readonly Wire.DenyRule[]> {
  const lists: Wire.DenyRule[][] = [];
  for (const to of subjects) lists.push(await clientOf(base).denyRules.list(to));
  return lists.flat();
}

/** Formats a grant or a deny rule as shell-quoted arguments for `jangada grant`, `revoke` or `deny`. */
export function formatGrant({ to, right, filter }: Record<keyof Wire.Grant, string>): string {
  return [to, right, filter].map(quoted).join(" ");
}

/** Formats a grant or a deny rule with several permissions, like `formatGrant`. */
export function formatPermissions({ to, rights, filter }: Wire.NewGrant): string {
  return formatGrant({ to, right: rights.join(","), filter });
}

/**
 * Formats a permission that the import of a mosquitto ACL file suggests adding. The line says what the
 * permission would do, and then gives the `jangada grant` command that adds it.
 */
export function formatSuggestedGrant({
  effect,
  to,
  rights,
  filter,
}: Wire.ImportDifference["offers"][number]): string {
  const endOfFlags = to.startsWith("-") || filter.startsWith("-") ? "-- " : "";
  return `${effect}: jangada grant ${endOfFlags}${formatGrant({ to, right: rights.join(","), filter })}`;
}
