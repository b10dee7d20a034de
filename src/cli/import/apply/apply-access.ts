/**
 * Imports the mosquitto users, grants and deny rules that a node does not have yet, except those that were
 * removed there.
 */

import { type AccessGrant, ADMINS, EVERYONE, USERS } from "../../../base/access/model.ts";
import { whyNoMatch } from "../../../base/access/unmatchable.ts";
import type { Imported, MosquittoFiles } from "../../../services/security/mosquitto-files.ts";
import { addUser, formatGrant, formatImported, importAccess } from "../../access/api.ts";
import { noteClosed } from "../../access/warnings.ts";
import { noteWarning, oneLine } from "../../base/output.ts";
import { clientOf } from "../../remote/api.ts";
import { clusterOf } from "../../remote/node-facts.ts";
import { formatAclReport } from "../plan/acl-report.ts";
import type { Plan } from "../plan/plan.ts";
import { ADMINISTRATOR, filesOf, NO_PERMISSIONS, passwordLines, translated } from "../plan/rules.ts";
import { AccessRecord } from "./access-record.ts";
import { abbreviateNames, type ImportRun } from "./run.ts";

const userEntry = (name: string): string => `user ${name}`;
const grantEntry = (grant: Record<keyof AccessGrant, string>): string => `grant ${formatGrant(grant)}`;
const denyEntry = (rule: Record<keyof AccessGrant, string>): string => `deny ${formatGrant(rule)}`;

export async function applyAccess(run: ImportRun, plan: Plan, settingsPath: string): Promise<void> {
  const { base, isDry } = run;
  const { auth } = plan;
  const present = await clientOf(base).access.export({ withHashes: true });
  // Do not open the topics of a cluster that somebody else has closed.
  const isOthers = !present.users.some(({ name }) => name === ADMINISTRATOR);
  if (auth.hasNoRules && isOthers && present.users.length + present.issuers.length > 0) {
    noteWarning(
      "mosquitto let every client in, but this cluster has users; jangada grant @everyone read,write '#' opens its topics to clients without a name",
    );
    return;
  }
  if (auth.isOpen) return;
  const hashes = new Map(present.users.map(({ name, passwordHash }) => [name, passwordHash]));
  const hasGrants = present.grants.length + present.issuers.length > 0;
  const lines = passwordLines(auth);
  const rules = present.deny ?? [];
  const admins = new Set(present.users.flatMap(({ name, groups }) => (groups?.includes(ADMINS) ? name : [])));
  const sharedGrants = present.grants.filter(({ to }) => to === USERS || to === EVERYONE);
  const deny = { admins, denials: rules, sharedGrants };
  const imported = translated(filesOf(auth, [...lines.values()], hasGrants), hashes.keys(), deny);
  noteClusterDifferences(plan, imported);
  const { changes } = imported;
  const allDenials = changes.flatMap((one) => (one.op === "deny" ? [one] : []));
  const allGrants = changes.flatMap((one) => (one.op === "grant" ? [one] : []));
  const entries = [
    ...Array.from(lines.keys(), userEntry),
    ...allGrants.map(grantEntry),
    ...allDenials.map(denyEntry),
  ];
  const existing = new Set([
    ...Array.from(hashes.keys(), userEntry),
    ...present.grants.map(grantEntry),
    ...rules.map(denyEntry),
  ]);
  const others = [...lines].filter(([name, line]) => hashes.get(name) !== line.split(":")[1]?.trim());
  const record = new AccessRecord(settingsPath, (await clusterOf(base, true)).clusterId);
  // A cluster keeps its id if it is created anew, and gets another if it is restored, so look for traces of an
  // import. Hashes are salted, so an identical one is such a trace. A name from another cluster's import is
  // not, because a new cluster's administrator often has the name of a mosquitto user.
  const grantsHere = new Set(present.grants.map(grantEntry));
  const isRepeat =
    others.length < lines.size ||
    hashes.has(ADMINISTRATOR) ||
    record.own.some((one) => existing.has(one)) ||
    record.all?.some((one) => grantsHere.has(one));
  // Without a record, any missing grant may have been revoked, unless it belongs to a user who is new. A
  // missing deny rule is imported, because the grants must not allow more than mosquitto did.
  const doubtful = allGrants.filter(({ to }) => hashes.has(to) || !lines.has(to)).map(grantEntry);
  const recorded = record.knowsCluster ? record.own : record.all;
  const earlier = new Set(isRepeat ? (recorded ?? doubtful) : []);
  const removed = new Set(
    run.replaces ? [] : entries.filter((one) => earlier.has(one) && !existing.has(one)),
  );
  const isNew = (entry: string): boolean => !existing.has(entry) && !removed.has(entry);
  const kept = run.replaces ? [] : others.filter(([name]) => hashes.has(name));
  const fresh = run.replaces ? others : others.filter(([name]) => isNew(userEntry(name)));
  const grants = allGrants.filter((one) => isNew(grantEntry(one)) && !removed.has(userEntry(one.to)));
  const denials = allDenials.filter((one) => isNew(denyEntry(one)));
  if (removed.size > 0)
    noteWarning(
      `skipped what may have been removed on the node since an earlier import: ${abbreviateNames([...removed])}; --replace imports it`,
    );
  if (kept.length > 0)
    noteWarning(
      `the node has another password for ${abbreviateNames(kept.map(([name]) => name))}, which stays; --replace takes mosquitto's`,
    );
  if (auth.acl === undefined && hasGrants && fresh.length > 0)
    noteWarning(
      "mosquitto has no ACL file and this cluster has grants, so the new users get only those; jangada grant gives more",
    );
  if (fresh.length + grants.length + denials.length > 0) {
    const body = filesOf(
      auth,
      fresh.map(([, line]) => line),
      hasGrants,
    );
    if (!isDry) await (removed.size === 0 ? importAll(base, body) : importSome(base, body, grants, denials));
    await run.did(
      formatImported(isDry, { users: fresh.length, grants: grants.length, denyRules: denials.length }),
    );
  }
  if (!isDry) record.save([...earlier, ...entries]);
  if (present.users.length + fresh.length === 0) await close(run);
  else if (fresh.length > 0 && !present.users.some(({ groups }) => groups?.includes(ADMINS)))
    await run.say(
      `commands that can read the node's data directory administer it; for the dashboard or another machine: jangada user add NAME --groups ${ADMINS}`,
    );
}

/**
 * Prints the ACL lines that work differently in this cluster and are not in the plan's report. That report
 * assumes a new cluster, whereas this one may have users and deny rules of its own.
 */
function noteClusterDifferences({ auth, rules }: Plan, imported: Imported): void {
  if (auth.acl === undefined || rules === undefined) return;
  const reported = new Set(rules.differences.map(({ line, detail }) => `${line} ${detail}`));
  const differences = imported.differences.filter(({ line, detail }) => !reported.has(`${line} ${detail}`));
  if (differences.length === 0) return;
  const differenceCount = imported.differenceCount - imported.differences.length + differences.length;
  for (const line of formatAclReport(auth.acl.path, { differences, differenceCount }))
    process.stderr.write(`${oneLine(line)}\n`);
}

async function importAll(base: URL, files: MosquittoFiles): Promise<void> {
  await noteClosed(base, await importAccess(base, files));
}

/**
 * Imports the users, and only these grants and deny rules. They are added one by one, because a node takes an
 * ACL file whole. The deny rules come first, so that an interrupted import never allows too much.
 */
async function importSome(
  base: URL,
  files: MosquittoFiles,
  grants: readonly AccessGrant[],
  denials: readonly AccessGrant[],
): Promise<void> {
  // A node refuses a single rule that can match nothing, and leaving it out changes nobody's access.
  const matching = (op: "grant" | "deny", rules: readonly AccessGrant[]): AccessGrant[] =>
    rules.filter((rule) => whyNoMatch(op, rule) === undefined);
  for (const { to, right, filter } of matching("deny", denials))
    await clientOf(base).denyRules.add(to, right, filter);
  if (files.passwords !== undefined) await importAll(base, { ...files, acl: NO_PERMISSIONS });
  for (const { to, right, filter } of matching("grant", grants))
    await clientOf(base).grants.add(to, right, filter);
}

/**
 * Turns on the node's access control by adding its first user, an administrator without a password. The
 * import does this if mosquitto restricted access but had no users to import. Without any user, a node on
 * loopback would let every client do everything, and would not identify clients by their certificates.
 */
async function close(run: ImportRun): Promise<void> {
  const body = { name: ADMINISTRATOR, password: null, groups: [ADMINS] };
  if (!run.isDry) await noteClosed(run.base, await addUser(run.base, body, true));
  await run.did(
    `${run.isDry ? "would add" : "added"} the administrator ${ADMINISTRATOR}, because permissions apply only once there is a user; jangada user passwd ${ADMINISTRATOR} gives it a password`,
  );
}
