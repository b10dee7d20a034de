/**
 * Reports the issuers whose users are not kept apart. A new issuer is checked, but a login service can be added
 * beside an existing one, and old data can have such issuers too.
 */
import type { AccessRules } from "../../../base/access/rules.ts";
import { collisionCommands, collisionsOf, describeCollision } from "../../security/issuer-collisions.ts";
import type { OverviewProblem } from "../base/report.ts";
import { problem } from "./problems.ts";

const COLLISIONS_MAX = 20;

export function issuerProblems(access: AccessRules): OverviewProblem[] {
  return collisionsOf(access.issuers(), access.usesLoginService)
    .slice(0, COLLISIONS_MAX)
    .map((collision) => {
      const [separate, shared] = collisionCommands(collision);
      return problem("users_collide", false, {
        subject: `${collision.issuer}, ${collision.other ?? "login service"}`,
        cause: `User names are not kept apart: ${describeCollision(collision)}.`,
        remedy: `If the same name is the same user, run \`${shared}\`. Otherwise run \`${separate}\`, which renames that issuer's users. Both close their connections.`,
      });
    });
}
