/**
 * Computes the changes to a token issuer. Only a change that names a restriction lifts it: adding the issuer
 * again and applying a document keep the restrictions that they omit.
 */
import { isDeepStrictEqual } from "node:util";
import { quoted } from "../../../../common/format.ts";
import { isImpliedGroup } from "../../../base/access/check.ts";
import type { AccessChange, Issuer } from "../../../base/access/model.ts";
import type { AccessRules } from "../../../base/access/rules.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { collisionsOf, describeCollision } from "../../../services/security/issuer-collisions.ts";
import {
  checkIssuer,
  type IssuerSettings,
  settingsOf,
  storedSettings,
} from "../../../services/security/issuers.ts";
import type { Plan } from "../access/changes.ts";

type Given = Readonly<Record<string, unknown>>;

/** The settings without which a token could evade a block, a revocation, a deny rule or a limit, and their flags. */
const RESTRICTIONS = [
  ["forbidDelayed", "forbid-delayed"],
  ["userPrefix", "user-prefix"],
  ["userClaim", "user-claim"],
  ["groupsClaim", "groups-claim"],
] as const;

function storedIssuer(rules: AccessRules, name: string): IssuerSettings | undefined {
  const issuer = rules.issuer(name);
  return issuer && settingsOf(issuer);
}

function refusal(name: string, detail: string): JangadaError {
  return invalid(`issuer ${JSON.stringify(name.slice(0, limits.accessNameBytesMax))}: ${detail}`);
}

function checked(name: string, given: Given): IssuerSettings {
  try {
    return checkIssuer(given);
  } catch (error) {
    throw error instanceof JangadaError ? refusal(name, error.message) : error;
  }
}

/** Returns whether any group that a token can confer has a deny rule or a limit. */
function restrictsGroups(rules: AccessRules): boolean {
  const subjects = [
    ...Array.from(rules.denials(), ({ to }) => to),
    ...Array.from(rules.limits(), ([to]) => to),
  ];
  return subjects.some((to) => to.startsWith("@") && !isImpliedGroup(to));
}

function planOf(
  rules: AccessRules,
  name: string,
  wanted: IssuerSettings,
  notes: readonly string[] = [],
): Plan {
  const stored = storedIssuer(rules, name);
  if (isDeepStrictEqual(wanted, stored)) return { changes: [], warnings: notes };
  const changes = [{ op: "set-issuer", name, settings: storedSettings(wanted) }] as const;
  return { changes, warnings: [...notes, ...(stored ? effectsOf(rules, name, stored, wanted) : [])] };
}

/** Says what an issuer's new settings take away, whom they promote, and which restrictions they get around. */
function effectsOf(
  rules: AccessRules,
  name: string,
  before: IssuerSettings,
  after: IssuerSettings,
): string[] {
  const isDropped = (field: keyof IssuerSettings): boolean => field in before && !(field in after);
  const naming = ({ userPrefix = "", userClaim = "sub" }: IssuerSettings): string[] => [
    userPrefix,
    userClaim,
  ];
  const effects: (readonly [applies: boolean, text: string])[] = [
    [isDropped("adminGroup"), `${before.adminGroup} are no longer administrators (--admin-group)`],
    [
      "adminGroup" in after && after.adminGroup !== before.adminGroup,
      `${after.adminGroup} become administrators`,
    ],
    [isDropped("grantsClaim"), "the grants in its tokens no longer apply (--grants-claim)"],
    [isDropped("revoker"), `${before.revoker} may no longer revoke its tokens (--revoker)`],
    [
      isDropped("allowDelayed"),
      "its tokens may no longer plan messages beyond their expiry (--allow-delayed)",
    ],
    [isDropped("forbidDelayed"), "its tokens may use delayed messages again (--forbid-delayed)"],
    [
      !isDeepStrictEqual(naming(before), naming(after)),
      "its users get other names, so the grants, blocks, revocations, deny rules and limits of their old names no longer apply to them",
    ],
    [
      "groupsClaim" in before && before.groupsClaim !== after.groupsClaim && restrictsGroups(rules),
      `the deny rules and limits of the groups in its claim ${before.groupsClaim} no longer apply to its tokens`,
    ],
  ];
  return effects.flatMap(([applies, text]) => (applies ? `issuer ${name}: ${text}` : []));
}

/** Returns `given` with the stored keys, if it names none. An export leaves out shared secrets. */
function withKeys(stored: IssuerSettings | undefined, given: Given): Given {
  const hasSource = given["keys"] !== undefined || given["jwksUrl"] !== undefined;
  return hasSource || stored?.keys === undefined ? given : { ...given, keys: stored.keys };
}

/** Plans to add an issuer, or to replace its settings except for the restrictions that `given` omits. */
export function issuerAsAdded(rules: AccessRules, name: string, given: Given): Plan {
  const stored = storedIssuer(rules, name);
  const kept = RESTRICTIONS.filter(([field]) => {
    if (stored?.[field] === undefined || given[field] !== undefined) return false;
    if (field === "forbidDelayed") return given["allowDelayed"] !== true;
    if (field === "userClaim") return stored.userClaim !== "sub";
    return field !== "groupsClaim" || restrictsGroups(rules);
  });
  const restrictions = Object.fromEntries(kept.map(([field]) => [field, stored?.[field]]));
  const notes = kept.map(
    ([, flag]) =>
      `issuer ${name} keeps --${flag}; jangada issuer set ${quoted(name)} --unset ${flag} removes it`,
  );
  return planOf(rules, name, checked(name, { ...withKeys(stored, given), ...restrictions }), notes);
}

/**
 * Plans to give an issuer the settings in a document. The document may be older than the stored settings, so it
 * neither lifts `forbidDelayed` nor brings back a key that may have been replaced.
 */
export function issuerAsListed(rules: AccessRules, name: string, given: Given): Plan {
  const stored = storedIssuer(rules, name);
  if (stored === undefined) return issuerAsAdded(rules, name, given);
  const { keys = [], jwksUrl } = checked(name, withKeys(stored, { ...given, adminGroup: undefined }));
  const isKnown = (key: object): boolean => stored.keys?.some((one) => isDeepStrictEqual(one, key)) === true;
  if (jwksUrl !== stored.jwksUrl || !keys.every(isKnown))
    throw refusal(
      name,
      `the document has other keys than the cluster, which may have withdrawn them; export it again, or first change them with jangada issuer set ${quoted(name)} --keys or --jwks-url`,
    );
  const isLifting = stored.forbidDelayed && given["forbidDelayed"] !== true;
  const unlifted = isLifting ? { ...given, forbidDelayed: undefined, allowDelayed: undefined } : given;
  return issuerAsAdded(rules, name, unlifted);
}

/** Plans to change only the settings in `given`, where `null` removes one. Throws `issuer_not_found`. */
export function issuerAsChanged(rules: AccessRules, name: string, given: Given): Plan {
  const stored = storedIssuer(rules, name);
  if (stored === undefined) throw new JangadaError("issuer_not_found");
  // A setting replaces the stored one that it conflicts with.
  const replaced = {
    ...(given["keys"] !== undefined && { jwksUrl: undefined }),
    ...(given["jwksUrl"] !== undefined && { keys: undefined }),
    ...(given["allowDelayed"] === true && { forbidDelayed: undefined }),
    ...(given["forbidDelayed"] === true && { allowDelayed: undefined }),
  };
  return planOf(rules, name, checked(name, { ...stored, ...replaced, ...given }));
}

/**
 * Throws `invalid_request` if a new issuer or a new prefix lets tokens name the users of another issuer or of
 * the login service.
 */
export function assertNoCollision(access: AccessRules, changes: readonly AccessChange[]): void {
  const after = new Map(Array.from(access.issuers(), (issuer): [string, Issuer] => [issuer.name, issuer]));
  const renamed = new Set<string | null>();
  for (const change of changes) {
    if (change.op === "remove-issuer") after.delete(change.name);
    if (change.op !== "set-issuer") continue;
    after.set(change.name, change);
    const stored = storedIssuer(access, change.name);
    if (stored === undefined || stored.userPrefix !== settingsOf(change).userPrefix) renamed.add(change.name);
  }
  if (renamed.size === 0) return;
  const collision = collisionsOf(after.values(), access.usesLoginService).find(
    ({ issuer, other }) => renamed.has(issuer) || renamed.has(other),
  );
  if (collision === undefined) return;
  throw invalid(
    `${describeCollision(collision)}; give each issuer a --user-prefix (userPrefix) that does not begin with another's, or add --shared-users (sharedUsers) if the same name is the same user`,
  );
}
