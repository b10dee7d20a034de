/** Represents all access rules as one JSON document: its schema, and the export. */

import * as z from "zod";
import { type AccessGrant, LIMIT_NAMES, PERMISSIONS, type UserLimits } from "../../../base/access/model.ts";
import type { AccessRules } from "../../../base/access/rules.ts";
import { switchOf } from "../../../config/kinds.ts";
import { type IssuerSettings, settingsOf, withoutSecrets } from "../../../services/security/issuers.ts";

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
              "The password hash, for a new user and only with `?withHashes=true`. A stored password is never replaced, but null removes it.",
            ),
          hasPassword: blockedFlag
            .optional()
            .describe(
              "If true, a new user gets a password that nobody knows, so that no token can use its name.",
            ),
          groups: groupList.default([]),
          blocked: blockedFlag
            .default(false)
            .describe("If true, blocks the user. A document never lifts a block."),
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

export const nameOf = ({ name }: { readonly name: string }): string => name;
export const keyOfGrant = ({ to, filter, right }: AccessGrant): string => `${to}\0${filter}\0${right}`;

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

export function documentOf(rules: AccessRules, withHashes: boolean): AccessDocument {
  const users = sortedBy(rules.users(), nameOf).map(({ name, password, groups, blocked }) => ({
    name,
    ...(password !== "" && (withHashes ? { passwordHash: password } : { hasPassword: true })),
    groups: [...groups],
    blocked,
  }));
  const deny = grantRows(rules.denials());
  return {
    users,
    grants: grantRows(rules.grants()),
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
