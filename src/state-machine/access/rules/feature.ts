/**
 * Declares the access control feature: users, grants, deny rules, limits, token issuers, revocations and logouts.
 * src/base/access/ derives permissions from them.
 */

import { addsRule } from "../../../base/access/check.ts";
import type { Identity } from "../../../base/access/model.ts";
import type { AccessRules } from "../../../base/access/rules.ts";
import { limits } from "../../../base/limits/limits.ts";
import { type Feature, isAdmin, NO_GROWTH } from "../../feature.ts";
import { COSTS } from "../../footprint.ts";
import { CLOCK_LEADS_SINCE, REVOKED_CERTIFICATES_SINCE } from "../../replay-rules.ts";
import {
  CHANGE_ACCESS_CODEC,
  LOG_OUT_CODEC,
  OBSERVE_TOKEN_CODEC,
  RESTORE_TOKENS_CODEC,
  REVOKE_CERTIFICATES_CODEC,
  REVOKE_TOKENS_CODEC,
} from "../codec.ts";
import type { AccessCommand } from "../commands.ts";
import { revocationCost } from "../revocation-records.ts";
import { applyChangeAccess, applyLogOut, isAddition } from "./access-commands.ts";
import {
  applyRestoreTokens,
  applyRevokeCertificates,
  applyRevokeTokens,
  delayedPublishers,
  endRevocations,
  sinceOfRestore,
} from "./revocation-commands.ts";
import { applyObserveToken } from "./token-observation.ts";

interface AccessQueries {
  readonly access: AccessRules;
  delayedPublishers(): Iterable<Identity>;
}

const END_REVOCATIONS =
  "Remove the revocations whose tokens or certificates have expired (`jangada token restore`, `jangada certs restore`), and give new ones an `--until`.";

export const ACCESS = {
  commands: {
    "change-access": {
      codec: CHANGE_ACCESS_CODEC,
      isAuthorized: isAdmin,
      growth: {
        disk: ({ changes }) => (changes.some(addsRule) ? "takes" : "none"),
        // A node that is low on memory rejects permanent data before temporary ("passing") data. Count new
        // users and grants as temporary, because an operator may need to add one in order to delete data and
        // free memory.
        check: (_, { changes }, needs) =>
          needs.grow("passing", COSTS.accessRule * changes.filter(isAddition).length),
      },
      outlivesDeadline: () => false,
      apply: applyChangeAccess,
    },
    "log-out": {
      codec: LOG_OUT_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => true,
      apply: applyLogOut,
    },
    "revoke-tokens": {
      codec: REVOKE_TOKENS_CODEC,
      isAuthorized: ({ access }, identity, { revocation }) =>
        access.mayRevokeTokens(identity, revocation.issuer),
      growth: {
        // Access can be taken away even when the disk is full.
        disk: () => "none",
        check: (_, { revocation }, needs) => needs.grow("passing", revocationCost(revocation)),
      },
      outlivesDeadline: () => false,
      apply: applyRevokeTokens,
    },
    "restore-tokens": {
      since: sinceOfRestore,
      codec: RESTORE_TOKENS_CODEC,
      isAuthorized: (state, identity, { by, issuer }) =>
        by === "serial" ? isAdmin(state, identity) : state.access.mayRevokeTokens(identity, issuer),
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyRestoreTokens,
    },
    "revoke-certificates": {
      since: () => REVOKED_CERTIFICATES_SINCE,
      codec: REVOKE_CERTIFICATES_CODEC,
      isAuthorized: isAdmin,
      growth: {
        disk: () => "none",
        check(_, { certificates }, needs) {
          for (const { issuer, serial } of certificates)
            needs.grow("passing", revocationCost({ issuer, key: serial, name: "" }));
        },
      },
      outlivesDeadline: () => false,
      apply: applyRevokeCertificates,
    },
    "observe-token": {
      since: () => CLOCK_LEADS_SINCE,
      codec: OBSERVE_TOKEN_CODEC,
      isAuthorized: isAdmin,
      // An issuer has at most eight observations, and revoking must work when memory is full.
      growth: NO_GROWTH,
      outlivesDeadline: () => true,
      apply: applyObserveToken,
    },
  },
  stored: ["accessRecords", "revocationRecords"],
  loader: ({ accessRecords, revocationRecords }) => ({
    take: (record) => accessRecords.take(record) || revocationRecords.take(record),
    finish: () => undefined,
  }),
  memoryBytes: ({ access, revocationRecords }) =>
    COSTS.accessRule * access.size + revocationRecords.memoryBytes,
  nextDueMs: ({ revocationRecords }) => revocationRecords.nextDueMs(),
  runDue: endRevocations,
  queries: (state): AccessQueries => ({
    access: state.access,
    delayedPublishers: () => delayedPublishers(state),
  }),
  ceilings: ({ access }) => [
    ["revocations", access.revocations.size, limits.revocationsMax, END_REVOCATIONS],
  ],
} satisfies Feature<AccessCommand, AccessQueries>;
