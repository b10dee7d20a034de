/** The calls below /access that several commands make. */

import type { Optional } from "../../../clients/js/src/consumer-types.js";
import type * as Wire from "../../../clients/js/src/wire.js";
import { quoted } from "../../../common/format.js";
import { limits } from "../../base/limits/limits.js";
import { call, clientOf, rowsOf } from "../remote/api.js";

const USER = { name: "string", hasPassword: "boolean", groups: "array", blocked: "boolean" } as const;

/** In the order of their names, in pages of `limit`. */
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
  // A name sorts before all others that begin with it.
  const { value } = await usersOf(base, name, 1).next();
  return value?.name === name ? value : undefined;
}

export function addUser(base: URL, body: Optional<Wire.NewUser>): Promise<Wire.AddedUser> {
  return call(base, "POST access/users", { name: "string", groups: "array", closed: "boolean" }, { body });
}

export function importAccess(base: URL, body: Optional<Wire.AccessImport>): Promise<Wire.ImportedAccess> {
  return call(base, "POST access/import", { users: "number", grants: "number", closed: "boolean" }, { body });
}

export async function grantsTo(base: URL, subjects: readonly string[]): Promise<readonly Wire.Grant[]> {
  const lists: Wire.Grant[][] = [];
  for (const to of subjects) lists.push(await clientOf(base).grants.list(to));
  return lists.flat();
}

/** As the arguments of `jangada grant` and `jangada revoke`. */
export function grantWords({ to, right, filter }: Record<keyof Wire.Grant, string>): string {
  return [to, right, filter].map(quoted).join(" ");
}

/** A grant that an import of mosquitto's ACL suggests, as its effect and a command to paste. */
export function offerText({ effect, to, rights, filter }: Wire.ImportDifference["offers"][number]): string {
  const endOfFlags = to.startsWith("-") || filter.startsWith("-") ? "-- " : "";
  return `${effect}: jangada grant ${endOfFlags}${grantWords({ to, right: rights.join(","), filter })}`;
}
