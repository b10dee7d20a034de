/** Reports the issuers whose users are not kept apart, which releases before 2.0 accepted without asking. */
import type { AccessRules } from "../../../base/access/rules.ts";
import { SAFE_ACCESS_SINCE } from "../../../state-machine/cluster-version.ts";
import { collisionCommands, collisionsOf, describeCollision } from "../../security/issuer-collisions.ts";
import type { OverviewProblem } from "../base/report.ts";
import { problem } from "./problems.ts";

const COLLISIONS_MAX = 20;

export function issuerProblems(access: AccessRules, clusterVersion: number): OverviewProblem[] {
  const when = clusterVersion < SAFE_ACCESS_SINCE ? ` once the cluster version is ${SAFE_ACCESS_SINCE}` : "";
  return collisionsOf(access.issuers(), access.usesLoginService)
    .slice(0, COLLISIONS_MAX)
    .map((collision) => {
      const [separate, shared] = collisionCommands(collision);
      return problem("users_collide", false, {
        subject: `${collision.issuer}, ${collision.other ?? "login service"}`,
        cause: `User names are not kept apart: ${describeCollision(collision)}.`,
        remedy: `If the same name is the same user, run \`${shared}\`${when}. Otherwise run \`${separate}\`, which renames that issuer's users. Both close their connections.`,
      });
    });
}
