/**
 * Represents all access rules as one JSON document. Defines the document's schema, and computes the changes
 * that make the stored rules match a document.
 */

import { isDeepStrictEqual } from "node:util";
import * as z from "zod";
import {
  type AccessChange,
  type AccessGrant,
  LIMIT_NAMES,
  NO_LIMITS,
  PERMISSIONS,
  type User,
  type UserLimits,
} from "../../../base/access/model.js";
import type { AccessRules } from "../../../base/access/rules.js";
import { invalid } from "../../../base/errors.js";
import { limits as accessLimits } from "../../../base/limits/limits.js";
import { switchOf } from "../../../config/kinds.js";
import { type IssuerSettings, settingsOf, withoutSecrets } from "../../../services/security/issuers.js";
import { isPasswordHash } from "../../../services/security/passwords.js";
import { sortedGroups } from "./changes.js";
import { issuerAsListed } from "./issuer-changes.js";

/**
 * Wraps a schema so that string input is first trimmed, lowercased and converted by `read`. Templates and
 * spreadsheets quote numbers and booleans, and people type keywords in any case.
 */
function lenient<Value extends z.ZodType>(read: (text: string) => unknown, value: Value) {
  return z.preprocess((raw) => (typeof raw === "string" ? read(raw.trim().toLowerCase()) : raw), value);
}

export const groupList = z.array(z.string()).describe("The group names, each starting with `@`.");
export const subject = z.string().describe("A user name, or a group name starting with `@`.");
export const grantFilter = z
  .string()
  .describe("A topic filter, in which `%u` is replaced by the user name and `%c` by the MQTT client id.");
export const grantPermission = lenient(
  String,
  z.enum(PERMISSIONS, "must be read, write or publisher; to allow several, write one grant each"),
);
export const denyPermission = lenient(
  String,
  z.enum(PERMISSIONS, "must be read, write or publisher; to deny several, write one rule each"),
);
export const blockedFlag = lenient(switchOf, z.boolean("must be true or false"));
const userLimit = lenient(
  (text) => (/^\d+$/.test(text) ? Number(text) : text),
  z.int("must be a whole number").min(0),
)
  .optional()
  .describe("The limit per user on each node, or 0 for no limit.");

export const limitsSchema = z
  .strictObject({
    connections: userLimit,
    subscriptions: userLimit,
    publishesPerSecond: userLimit,
    bytesPerSecond: userLimit,
  })
  .meta({ id: "LimitsChange" });

export const grantRow = z
  .strictObject({ to: subject, right: grantPermission, filter: grantFilter })
  .meta({ id: "Grant" });
export const denyRow = z
  .strictObject({ to: subject, right: denyPermission, filter: grantFilter })
  .meta({ id: "DenyRule" });
const limitsRow = z.strictObject({ to: subject, ...limitsSchema.shape }).meta({ id: "DocumentLimits" });
const issuerRow = z
  .looseObject({ name: z.string() })
  .meta({ id: "DocumentIssuer", description: "A token issuer, with the same fields as `Issuer`." });

/**
 * The schema of the access document. Names and filters are validated later, once the document has been
 * converted into access changes.
 */
export const documentSchema = z
  .strictObject({
    users: z.array(
      z
        .strictObject({
          name: z.string(),
          passwordHash: z
            .string()
            .nullish()
            .describe(
              "The password hash. Omit it to keep the stored hash, or send null to remove the password.",
            ),
          groups: groupList.default([]),
          blocked: blockedFlag.default(false),
        })
        .meta({ id: "DocumentUser" }),
    ),
    grants: z.array(grantRow),
    deny: z
      .array(denyRow)
      .optional()
      .describe(
        "The deny rules. Omit the key to keep the stored rules, or send an empty list to remove them. An export has the key only if there are deny rules.",
      ),
    limits: z.array(limitsRow).default([]),
    issuers: z.array(issuerRow).default([]),
  })
  .meta({ id: "AccessDocument" });

export type AccessDocument = z.output<typeof documentSchema>;

/**
 * The maximum number of token issuers in an access document. It is limited because all their keys are
 * validated in one turn of the event loop.
 */
const ISSUERS_MAX = 10_000;

const quoted = (name: string): string => JSON.stringify(name.slice(0, accessLimits.accessNameBytesMax));
const nameOf = ({ name }: { readonly name: string }): string => name;
const keyOfGrant = ({ to, filter, right }: AccessGrant): string => `${to}\0${filter}\0${right}`;

/**
 * Returns the rows sorted by key. Compares UTF-16 code units, so that the order is the same in every locale.
 */
export function sortedBy<Row>(rows: Iterable<Row>, keyOf: (row: Row) => string): Row[] {
  const keyed = Array.from(rows, (row) => ({ key: keyOf(row), row }));
  return keyed.sort((a, b) => (a.key < b.key ? -1 : 1)).map(({ row }) => row);
}

export function grantRows(grants: Iterable<AccessGrant>): AccessGrant[] {
  return sortedBy(grants, keyOfGrant).map(({ to, right, filter }) => ({ to, right, filter }));
}

export function limitsRows(rules: AccessRules): (UserLimits & { to: string })[] {
  return sortedBy(rules.limits(), ([to]) => to).map(([to, limits]) => ({ to, ...limits }));
}

export function issuerRows(rules: AccessRules): (Readonly<IssuerSettings> & { name: string })[] {
  return sortedBy(rules.issuers(), nameOf).map((issuer) => ({
    name: issuer.name,
    ...withoutSecrets(settingsOf(issuer)),
  }));
}

export function documentOf(rules: AccessRules): AccessDocument {
  const users = sortedBy(rules.users(), nameOf).map(({ name, password, groups, blocked }) => ({
    name,
    ...(password === "" ? {} : { passwordHash: password }),
    groups: [...groups],
    blocked,
  }));
  const deny = grantRows(rules.denials());
  return {
    users,
    grants: grantRows(rules.grants()),
    // Omit an empty list, because 1.2.0 and earlier releases reject a document with this key.
    ...(deny.length > 0 && { deny }),
    limits: limitsRows(rules),
    issuers: issuerRows(rules),
  };
}

/** Returns a copy of `base` in which the limits set in `given` are overridden. */
export function withLimits(
  base: UserLimits,
  given: Omit<AccessDocument["limits"][number], "to">,
): UserLimits {
  const limits = { ...base };
  for (const name of LIMIT_NAMES) limits[name] = given[name] ?? base[name];
  return limits;
}

function userChanges(stored: User | undefined, row: AccessDocument["users"][number]): AccessChange[] {
  const { name, passwordHash = stored?.password, blocked } = row;
  const password = passwordHash ?? "";
  if (password !== "" && password !== stored?.password && !isPasswordHash(password))
    throw invalid(`user ${quoted(name)}: passwordHash is no known hash; leave it out and set a password`);
  const groups = sortedGroups(row.groups);
  const fields = {
    ...(password === stored?.password ? {} : { password }),
    ...(isDeepStrictEqual(groups, stored?.groups ?? []) ? {} : { groups }),
    ...(blocked === (stored?.blocked ?? false) ? {} : { blocked }),
  };
  return Object.keys(fields).length === 0 ? [] : [{ op: "set-user", name, ...fields }];
}

/**
 * Returns the names in `stored` that are missing from `wanted`, and throws if `wanted` has a duplicate.
 * `part` names the document section for the error message.
 */
function dropped(part: string, stored: readonly string[], wanted: readonly string[]): string[] {
  const names = new Set<string>();
  for (const name of wanted) {
    if (names.has(name)) throw invalid(`${part}: ${quoted(name)} stands twice; keep one`);
    names.add(name);
  }
  return stored.filter((name) => !names.has(name));
}

/**
 * Returns the changes that turn the current access rules into those of an imported document. Throws
 * `invalid_request`.
 *
 * Users are removed first, which also deletes their grants and limits. If the document still lists those
 * grants or limits, later changes add them back.
 */
export function changesTo(
  rules: AccessRules,
  { users, grants, deny, limits, issuers }: AccessDocument,
): AccessChange[] {
  if (issuers.length > ISSUERS_MAX) throw invalid(`issuers: a document has at most ${ISSUERS_MAX}`);
  const removed = new Set(dropped("users", Array.from(rules.users(), nameOf), users.map(nameOf)));
  const changes = Array.from(removed, (name): AccessChange => ({ op: "remove-user", name }));
  for (const row of users) changes.push(...userChanges(rules.user(row.name), row));

  const missing = new Map(grants.map((grant) => [keyOfGrant(grant), grant]));
  for (const grant of rules.grants()) {
    if (!removed.has(grant.to) && !missing.delete(keyOfGrant(grant)))
      changes.push({ ...grant, op: "revoke" });
  }
  for (const grant of missing.values()) changes.push({ ...grant, op: "grant" });

  const unlimited = dropped(
    "limits",
    limitsRows(rules).map(({ to }) => to),
    limits.map(({ to }) => to),
  );
  for (const { to, ...given } of [...limits, ...unlimited.map((to) => ({ to }))]) {
    const wanted = withLimits(NO_LIMITS, given);
    const stored = removed.has(to) ? NO_LIMITS : rules.limitsTo(to);
    if (!isDeepStrictEqual(wanted, stored)) changes.push({ op: "set-limits", to, limits: wanted });
  }

  for (const name of dropped("issuers", Array.from(rules.issuers(), nameOf), issuers.map(nameOf)))
    changes.push({ op: "remove-issuer", name });
  for (const { name, ...given } of issuers) changes.push(...issuerAsListed(rules, name, given).changes);

  if (changes.length > 0 && [users, grants, limits, issuers].every(({ length }) => length === 0))
    throw invalid("the document is empty and would remove all users and grants; begin with an export");
  return deny === undefined ? changes : changes.concat(denyRuleChanges(rules, deny));
}

/** Returns the changes that replace the stored deny rules with `wanted`. */
function denyRuleChanges(rules: AccessRules, wanted: readonly AccessGrant[]): AccessChange[] {
  const changes: AccessChange[] = [];
  const missing = new Map(wanted.map((rule) => [keyOfGrant(rule), rule]));
  for (const rule of rules.denials())
    if (!missing.delete(keyOfGrant(rule))) changes.push({ ...rule, op: "undeny" });
  for (const rule of missing.values()) changes.push({ ...rule, op: "deny" });
  return changes;
}

/** Warns if the cluster has deny rules that a document leaves in place, because it has no `deny` key. */
export function documentWarnings(rules: AccessRules, { deny }: AccessDocument): string[] {
  const [stored] = rules.denials();
  if (deny !== undefined || stored === undefined) return [];
  return ["the document has no key deny, so the cluster keeps its deny rules; deny: [] removes them"];
}
