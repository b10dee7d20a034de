/** Finds the issuers whose tokens can name the users of another issuer, or of the login service. */
import { quoted } from "../../../common/format.ts";
import type { Issuer } from "../../base/access/model.ts";
import { settingsOf } from "./issuers.ts";

export interface Collision {
  /** The issuer with the shorter prefix. */
  readonly issuer: string;
  /** The other issuer, or `null` for the login service. */
  readonly other: string | null;
}

/**
 * Returns at least one collision for each issuer that has any. Two issuers collide if one's prefix begins with
 * the other's, and neither has `sharedUsers`. The login service has no prefix, but its operator chooses the
 * names, so it collides only with an issuer that has none either.
 */
export function collisionsOf(issuers: Iterable<Issuer>, usesLoginService: boolean): Collision[] {
  const separate = Array.from(issuers, (issuer) => ({ name: issuer.name, ...settingsOf(issuer) }))
    .flatMap(({ name, userPrefix = "", sharedUsers }) => (sharedUsers ? [] : { name, prefix: userPrefix }))
    .sort((a, b) => (`${a.prefix}\0${a.name}` < `${b.prefix}\0${b.name}` ? -1 : 1));
  const collisions: Collision[] = [];
  // In this order, the prefixes that begin with a shorter one follow it directly.
  let shortest: (typeof separate)[number] | undefined;
  for (const current of separate) {
    if (shortest !== undefined && current.prefix.startsWith(shortest.prefix))
      collisions.push({ issuer: shortest.name, other: current.name });
    else shortest = current;
    if (usesLoginService && current.prefix === "") collisions.push({ issuer: current.name, other: null });
  }
  return collisions;
}

export function describeCollision({ issuer, other }: Collision): string {
  return `a token of ${issuer} can name a user of ${other ?? "the login service"}, and gets that user's permissions`;
}

/** Returns the two commands that end an issuer's collisions: for separate users, and for shared ones. */
export function collisionCommands({ issuer }: Collision): readonly [separate: string, shared: string] {
  const command = `jangada issuer set ${quoted(issuer)}`;
  return [`${command} --user-prefix PREFIX`, `${command} --shared-users`];
}
