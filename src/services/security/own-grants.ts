/**
 * Validates the grants that a login service or a token gives to one client. Error messages never quote values,
 * as a login service may echo the password.
 */
import * as z from "zod";
import { placeholderWarnings } from "../../base/access/filters.ts";
import { type OwnGrants, PERMISSIONS, type Permission } from "../../base/access/model.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import { isTopicFilter, utf8Bytes } from "../../base/topic-names/topic-name.ts";

const { responseEntriesMax, responseBytesMax } = authenticationLimits;
const PERMISSION = 'must be "read", "write" or "publisher"; for several, give one grant each';
const FILTER = "must be a topic filter, with # only as the last level and + only as a whole level";
export const TOO_MANY = `has more than ${responseEntriesMax} entries; use wildcards, or grant the permissions to a group`;

/** A validated grant. A string can give several permissions, and an object gives one. */
interface Grant {
  readonly rights: readonly Permission[];
  readonly filter: string;
}

const grantObject = z
  .strictObject(
    { right: z.enum(PERMISSIONS, PERMISSION), filter: z.string(FILTER).refine(isTopicFilter, FILTER) },
    "must have only right and filter",
  )
  .transform(({ right, filter }): Grant => ({ rights: [right], filter }));

/**
 * Parses a grant such as `read,write:rooms/7`, or returns why it is invalid. Everything after the first colon
 * is one filter, so a user's text in the filter can never add a permission or a second grant.
 */
function parseGrantString(text: string): Grant | string {
  if (/^\s*[[{]/.test(text)) return "is JSON inside a string; send the list itself";
  const colon = text.indexOf(":");
  if (colon === -1) return 'must be permissions, a colon and a topic filter, such as "read,write:rooms/7"';
  const rights = text
    .slice(0, colon)
    .split(",")
    .map((right) => right.trim());
  if (!rights.every(isPermission))
    return 'must have "read", "write" or "publisher" before the colon; separate several with commas';
  const filter = text.slice(colon + 1);
  // MQTT allows such a filter, but `read: rooms/7` would silently grant nothing that its author meant.
  if (/^\s/.test(filter))
    return "has a space after the colon; remove it, or use {right, filter} if the topic begins with a space";
  if (!isTopicFilter(filter))
    return "must have one topic filter after the colon, with # only as the last level and + only as a whole level; for several, send a list of strings";
  return { rights, filter };
}

function isPermission(name: string): name is Permission {
  return PERMISSIONS.some((permission) => permission === name);
}

/** The schema of one grant. It is not a union, because the error of a union does not say what is wrong. */
const grant = z.unknown().transform((value, context): Grant => {
  if (typeof value === "string") {
    const parsed = parseGrantString(value);
    if (typeof parsed !== "string") return parsed;
    context.addIssue(parsed);
  } else {
    const checked = grantObject.safeParse(value);
    if (checked.success) return checked.data;
    for (const { path, message } of checked.error.issues) context.addIssue({ code: "custom", path, message });
  }
  return z.NEVER;
});

/**
 * The schema of a list of grants. Many languages use `null` for a missing or empty list, and some identity
 * providers send a claim with one value as a string.
 */
export const grantListSchema = z
  .unknown()
  .optional()
  .transform((value) => (typeof value === "string" ? [value].filter(Boolean) : (value ?? [])))
  .pipe(
    z
      .array(grant, 'must be a list of strings such as "read,write:rooms/7", or of {right, filter}')
      .max(responseEntriesMax, TOO_MANY),
  );

/** Returns whether these group names and filters are too large to be written to the log with each request. */
export function isOversized(texts: readonly string[]): boolean {
  return utf8Bytes(texts.join("")) > responseBytesMax;
}

/** Matches the start of a second grant inside a filter, as in `read:a write:b`. */
const SECOND_GRANT = new RegExp(`[\\s,;](?:${PERMISSIONS.join("|")}):`);

/** Returns warnings, for the log, about filters that are valid but probably not what their author meant. */
export function grantWarnings(filters: readonly string[]): string[] {
  const warnings = placeholderWarnings(filters);
  if (filters.some((filter) => SECOND_GRANT.test(filter)))
    warnings.push(
      "a filter seems to contain another grant; a string is one grant, so send several as a list",
    );
  return warnings;
}

/** Groups the filters of a validated list by permission, and removes duplicates. */
export function ownGrantsOf(grants: readonly Grant[]): OwnGrants {
  const filtersOf = (wanted: Permission): string[] => [
    ...new Set(grants.flatMap(({ rights, filter }) => (rights.includes(wanted) ? [filter] : []))),
  ];
  const publisher = filtersOf("publisher");
  return { read: filtersOf("read"), write: filtersOf("write"), ...(publisher.length > 0 && { publisher }) };
}

/** Returns the filters of all permissions in one list. */
export function allFiltersOf(grants: OwnGrants | undefined): string[] {
  return PERMISSIONS.flatMap((permission) => grants?.[permission] ?? []);
}
