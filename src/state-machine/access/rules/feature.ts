/**
 * Declares the access control feature: users, grants, limits, token issuers and logouts. src/base/access/
 * derives permissions from them.
 */

import { addsRule } from "../../../base/access/check.js";
import type { AccessRules } from "../../../base/access/rules.js";
import { REVOCATIONS_SINCE } from "../../cluster-version.js";
import { type Feature, isAdmin, NO_GROWTH } from "../../feature.js";
import { COSTS } from "../../footprint.js";
import { CHANGE_ACCESS_CODEC, LOG_OUT_CODEC } from "../codec.js";
import type { AccessCommand } from "../commands.js";
import { applyChangeAccess, applyLogOut, sinceOfChanges } from "./access-commands.js";

interface AccessQueries {
  readonly access: AccessRules;
}

export const ACCESS = {
  commands: {
    "change-access": {
      since: ({ changes }) => sinceOfChanges(changes),
      codec: CHANGE_ACCESS_CODEC,
      isAuthorized: isAdmin,
      growth: {
        disk: ({ changes }) => (changes.some(addsRule) ? "takes" : "none"),
        // A node that is low on memory rejects permanent data before temporary ("passing") data. Count new
        // users and grants as temporary, because an operator may need to add one in order to delete data and
        // free memory.
        check: (_, { changes }, needs) =>
          needs.grow("passing", COSTS.accessRule * changes.filter(addsRule).length),
      },
      outlivesDeadline: () => false,
      apply: applyChangeAccess,
    },
    "log-out": {
      since: () => REVOCATIONS_SINCE,
      codec: LOG_OUT_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => true,
      apply: applyLogOut,
    },
  },
  stored: ["accessRecords"],
  loader: ({ accessRecords }) => ({ take: (record) => accessRecords.take(record), finish: () => undefined }),
  memoryBytes: ({ access }) => COSTS.accessRule * access.size,
  queries: ({ access }): AccessQueries => ({ access }),
} satisfies Feature<AccessCommand, AccessQueries>;
