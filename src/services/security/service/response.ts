/**
 * Validates the response of a login service. Error messages never quote values, as a service may echo the
 * password.
 */
import * as z from "zod";
import { isUserName } from "../../../base/access/check.ts";
import type { Identity, OwnGrants } from "../../../base/access/model.ts";
import { authenticationLimits } from "../../../base/limits/limits.ts";
import { grantListSchema, grantWarnings, isOversized, ownGrantsOf, TOO_MANY } from "../own-grants.ts";
import { conferredGroups } from "../token-claims.ts";

/** The fields of a client's identity that the login service determines. */
export type ServiceIdentity = Pick<Identity, "user" | "groups" | "expiresAtMs"> & {
  readonly grants: OwnGrants;
};

/** Thrown when the login service's response is malformed. */
export class InvalidResponse extends Error {}

const { responseEntriesMax, responseBytesMax } = authenticationLimits;
/**
 * The maximum `expiresIn`, which is ten years. A larger value must be a timestamp or in milliseconds by
 * mistake.
 */
const SECONDS_MAX = 3_650 * 86_400;
const NAME = "must be a name of 1 to 256 bytes without control characters";
const SECONDS = "must be a number of seconds, at most ten years";
const TIME = "must be a Date, or a time with a zone such as 2030-01-31T12:00:00Z; for seconds, use expiresIn";

/** The schema for a user or group name. Integers are accepted because database ids are often numeric. */
const name = z.union([z.string(), z.int().transform(String)], NAME);

/**
 * The schema of a login service's response. Unknown fields are rejected, because otherwise
 * `{user, allowed: false}` would authenticate the client and a misspelled expiry would never expire. Optional
 * fields accept `null`, which many languages use for missing values.
 */
const responseSchema = z.strictObject(
  {
    user: name.refine(isUserName, `${NAME}, not beginning with @`),
    groups: z.array(name, "must be a list of names").max(responseEntriesMax, TOO_MANY).nullish(),
    grants: grantListSchema,
    expiresIn: z.number(SECONDS).max(SECONDS_MAX, SECONDS).nullish(),
    expiresAt: z.union([z.date(), z.iso.datetime({ offset: true, error: TIME })], TIME).nullish(),
  },
  "must be an object with only user, groups, grants, expiresIn and expiresAt",
);

/**
 * Validates a login service's response and returns the identity in it, or throws `InvalidResponse`. Calls
 * `warn` for values that are valid but probably unintended.
 */
export function parseServiceIdentity(
  response: unknown,
  nowMs: number,
  warn: (warning: string) => void,
): ServiceIdentity {
  const checked = responseSchema.safeParse(response);
  if (!checked.success) {
    const { path = [], message = "" } = checked.error.issues[0] ?? {};
    throw new InvalidResponse(`${path.length === 0 ? "the response" : path.join(".")} ${message}`);
  }
  const { user, grants, expiresIn, expiresAt } = checked.data;
  const named = checked.data.groups ?? [];
  const filters = grants.map(({ filter }) => filter);
  if (isOversized([...named, ...filters]))
    throw new InvalidResponse(`the groups and filters have more than ${responseBytesMax} bytes together`);
  for (const warning of grantWarnings(filters)) warn(warning);
  if (named.some((group) => conferredGroups([group]).length === 0))
    warn("a group was left out: it has no valid name, or is built in, as @admins is");
  const endMs = Math.min(
    nowMs + 1_000 * (expiresIn ?? Infinity),
    expiresAt ? +new Date(expiresAt) : Infinity,
  );
  return {
    user,
    groups: conferredGroups(named),
    grants: ownGrantsOf(grants),
    // Clamp a real expiry time to at least 1, because 0 means "never expires".
    expiresAtMs: endMs === Infinity ? 0 : Math.max(1, Math.floor(endMs)),
  };
}
