/**
 * Encodes group names as short digests when they do not fit in a cookie, such as the 200 group ids that
 * Microsoft Entra may send.
 */
import { createHmac } from "node:crypto";
import { isGroupName } from "../../base/access/check.ts";
import type { Identity } from "../../base/access/model.ts";
import type { AccessRules } from "../../base/access/rules.ts";

/**
 * The length of a group digest. Eight bytes suffice because the digest uses a secret key, so an attacker
 * cannot search for a colliding group name.
 */
const DIGEST_BYTES = 8;

function digestOf(group: string, key: string): Buffer {
  return createHmac("sha256", key).update(`group ${group}`).digest().subarray(0, DIGEST_BYTES);
}

export function digestsOf(groups: readonly string[], key: string): string {
  return Buffer.concat(groups.map((group) => digestOf(group, key))).toString("base64url");
}

/**
 * Resolves group digests back to names. Only admin groups and groups with rules or limits are resolved,
 * because no other group affects permissions.
 */
export class GroupDigests {
  readonly #rules: () => AccessRules;
  #known = { revision: -1, byDigest: new Map<bigint, string>() };

  constructor(rules: () => AccessRules) {
    this.#rules = rules;
  }

  /**
   * Returns `identity` with its group names recovered from `digests`, the short hashes stored in a cookie.
   * Only groups that the access rules mention can be recovered. The lookup is therefore repeated when the
   * rules change, so that a group's first grant also applies to connections that are already open.
   */
  identityWith(identity: Identity, digests: string): Identity {
    const bytes = Buffer.from(digests, "base64url");
    let found = { revision: -1, groups: identity.groups };
    const groups = (): readonly string[] => {
      const { revision } = this.#rules();
      if (found.revision !== revision) found = { revision, groups: this.#namesOf(bytes) };
      return found.groups;
    };
    return {
      ...identity,
      get groups() {
        return groups();
      },
    };
  }

  #namesOf(digests: Buffer): string[] {
    const rules = this.#rules();
    if (this.#known.revision !== rules.revision) {
      const named = [...rules.subjects(), ...rules.adminGroups.values()].filter(isGroupName);
      const byDigest = new Map(named.map((group) => [digestOf(group, rules.key).readBigUInt64BE(), group]));
      this.#known = { revision: rules.revision, byDigest };
    }
    const names: string[] = [];
    for (let at = 0; at < digests.length; at += DIGEST_BYTES) {
      const name = this.#known.byDigest.get(digests.readBigUInt64BE(at));
      if (name !== undefined) names.push(name);
    }
    return names;
  }
}
