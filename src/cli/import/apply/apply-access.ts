/** Imports the mosquitto users and grants that a node does not have yet. */

import { ADMINS } from "../../../base/access/model.js";
import { addUser, importAccess } from "../../access/api.js";
import { noteClosed } from "../../access/warnings.js";
import { counted, noteWarning } from "../../base/output.js";
import { clientOf } from "../../remote/api.js";
import { isOpen } from "../../remote/node-facts.js";
import type { AuthPlan } from "../plan/auth.js";
import { ADMINISTRATOR, filesOf, passwordLines, translated } from "../plan/rules.js";
import { abbreviateNames, type ImportRun } from "./run.js";

export async function applyAccess(run: ImportRun, auth: AuthPlan): Promise<void> {
  const { base, isDry } = run;
  const present = await clientOf(base).access.export();
  if (auth.isOpen) {
    if (present.users.length > 0 && !(await isOpen(base)))
      noteWarning(
        "mosquitto let every client in, but this cluster has users; jangada grant @everyone read,write '#' opens its topics to clients without a name",
      );
    return;
  }
  const hashes = new Map(present.users.map(({ name, passwordHash }) => [name, passwordHash]));
  const others = [...passwordLines(auth)].filter(
    ([name, line]) => hashes.get(name) !== line.split(":")[1]?.trim(),
  );
  const kept = run.replaces ? [] : others.filter(([name]) => hashes.has(name));
  const fresh = run.replaces ? others : others.filter(([name]) => !hashes.has(name));
  const hasGrants = present.grants.length + present.issuers.length > 0;
  const body = filesOf(
    auth,
    fresh.map(([, line]) => line),
    hasGrants,
  );
  const key = ({ to, right, filter }: Record<"to" | "right" | "filter", string>): string =>
    `${to}\0${right}\0${filter}`;
  const granted = new Set(present.grants.map(key));
  const grants = translated(body, hashes.keys()).changes.filter(
    (one) => one.op === "grant" && !granted.has(key(one)),
  );
  if (kept.length > 0)
    noteWarning(
      `the node has another password for ${abbreviateNames(kept.map(([name]) => name))}, which stays; --replace takes mosquitto's`,
    );
  if (auth.acl === undefined && hasGrants && fresh.length > 0)
    noteWarning(
      "mosquitto has no ACL file and this cluster has grants, so the new users get only those; jangada grant gives more",
    );
  if (fresh.length + grants.length > 0) {
    if (!isDry) await noteClosed(base, await importAccess(base, body));
    await run.did(
      `${isDry ? "would import" : "imported"} ${counted(fresh.length, "user")} and ${counted(grants.length, "grant")}`,
    );
  }
  if (present.users.length + fresh.length === 0) await close(run);
  else if (fresh.length > 0 && !present.users.some(({ groups }) => groups?.includes(ADMINS)))
    await run.say(
      `commands that can read the node's data directory administer it; for the dashboard or another machine: jangada user add NAME --groups ${ADMINS}`,
    );
}

/**
 * Turns on the node's access control by adding its first user, an administrator without a password. The
 * import does this if mosquitto restricted access but had no users to import. Without any user, a node on
 * loopback would let every client do everything, and would not identify clients by their certificates.
 */
async function close(run: ImportRun): Promise<void> {
  const body = { name: ADMINISTRATOR, password: null };
  if (!run.isDry) await noteClosed(run.base, await addUser(run.base, body));
  await run.did(
    `${run.isDry ? "would add" : "added"} the administrator ${ADMINISTRATOR}, because rights count only once there is a user; jangada user passwd ${ADMINISTRATOR} gives it a password`,
  );
}
