/**
 * Validates the grants that a login service or a token gives to one client. Error messages never quote values,
 * as a login service may echo the password.
 */
import * as z from "zod";
import { type OwnGrants, PERMISSIONS, type Permission } from "../../base/access/model.js";
import { authenticationLimits } from "../../base/limits/limits.js";
import { isTopicFilter, utf8Bytes } from "../../base/topic-names/topic-name.js";

const { responseEntriesMax, responseBytesMax } = authenticationLimits;
const PERMISSION = 'must be "read", "write" or "publisher"; for several, give one grant each';
const FILTER = "must be a topic filter, with # only as the last level and + only as a whole level";
export const TOO_MANY = `has more than ${responseEntriesMax} entries; use wildcards, or grant the permissions to a group`;

const grant = z.strictObject(
  { right: z.enum(PERMISSIONS, PERMISSION), filter: z.string(FILTER).refine(isTopicFilter, FILTER) },
  "must have only right and filter",
);

/** The schema of a list of grants. It accepts `null`, which many languages use for a missing or empty list. */
export const grantListSchema = z
  .array(grant, "must be a list of {right, filter}")
  .max(responseEntriesMax, TOO_MANY)
  .nullish()
  .transform((grants) => grants ?? []);

type GrantList = z.output<typeof grantListSchema>;

/** Returns whether these group names and filters are too large to be written to the log with each request. */
export function isOversized(texts: readonly string[]): boolean {
  return utf8Bytes(texts.join("")) > responseBytesMax;
}

/** Groups the filters of a validated list by permission, and removes duplicates. */
export function ownGrantsOf(grants: GrantList): OwnGrants {
  const filtersOf = (wanted: Permission): string[] => [
    ...new Set(grants.flatMap(({ right, filter }) => (right === wanted ? [filter] : []))),
  ];
  const publisher = filtersOf("publisher");
  return { read: filtersOf("read"), write: filtersOf("write"), ...(publisher.length > 0 && { publisher }) };
}

/** Returns the filters of all permissions in one list. */
export function allFiltersOf(grants: OwnGrants | undefined): string[] {
  return PERMISSIONS.flatMap((permission) => grants?.[permission] ?? []);
}
