/**
 * `jangada access`: explains an authorization decision, and exports, applies and imports all access rules.
 */

import type * as Wire from "../../../clients/js/src/wire.ts";
import { ANONYMOUS, EVERYONE } from "../../base/access/model.ts";
import { ConfigError } from "../../base/errors.ts";
import { NO_REMOVALS, removalsText, skippingText } from "../../base/texts/removals.ts";
import { path, text, toggle } from "../../config/kinds.ts";
import { type CliCommand, type Given, jsonOption } from "../base/command.ts";
import { ClientFailure } from "../base/failure.ts";
import { counted, note, noteWarning, oneLine, print, report } from "../base/output.ts";
import { warnUnlessNfc } from "../base/unicode-form.ts";
import { verbCommand } from "../base/verbs.ts";
import { call, clientOf } from "../remote/api.ts";
import { confirmRemovals, wouldText } from "../remote/confirmation.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { formatGrant, formatImported, formatSuggestedGrant, importAccess } from "./api.ts";
import { unlessLockedOut } from "./lockout.ts";
import { groupOf, parsePermissions, splitCommaList } from "./names.ts";
import { fileText } from "./read-input.ts";
import { noteClosed, openNodeWarnings, stoppedDelayWarnings, warn } from "./warnings.ts";

const options = {
  "client-id": { kind: text("ID"), help: "why: the MQTT client id, for rules with %c" },
  groups: {
    kind: text("@A,@B"),
    help: "why: the groups to assume, instead of those of the user's connected client",
  },
  "no-hashes": {
    kind: toggle(),
    help: "export: leave out the password hashes, which is the default",
  },
  "with-hashes": {
    kind: toggle(),
    help: "export, apply: move users to a new cluster with their password hashes; keep such a file secret",
  },
  "dry-run": { kind: toggle(), help: "apply, import: change nothing, and print what would change" },
  yes: {
    kind: toggle(),
    help: "apply: do not ask before removing users' delayed messages and backlogs, or locking yourself out",
  },
  passwords: { kind: path("FILE"), help: "import: mosquitto's password_file" },
  acl: { kind: path("FILE"), help: "import: mosquitto's acl_file" },
  anonymous: { kind: toggle(), help: "import: set this if mosquitto ran with allow_anonymous true" },
  json: jsonOption,
  ...nodeOptions,
};

type AccessOptions = Given<typeof options>;

export const access: CliCommand = verbCommand({
  name: "access",
  usage: "access why|export|apply|import",
  summary: "explain, export and import the access rules",
  options,
  verbs: {
    why: { takes: ["USER", "read|write", "TOPIC"], flags: ["client-id", "groups"], run: why },
    export: { takes: [], flags: ["no-hashes", "with-hashes"], run: exportRules },
    apply: { takes: ["FILE"], flags: ["dry-run", "with-hashes", "yes"], run: apply },
    import: { takes: [], flags: ["dry-run", "passwords", "acl", "anonymous"], run: fromMosquitto },
  },
  help: `Subcommands:
  access why USER read|write TOPIC            explain why this is allowed or denied; use @anonymous
                                              as USER for an unauthenticated client
  access export                               print all users, rules, limits and issuers as YAML
  access apply FILE|-                         replace all rules with this file; anything that the
                                              file does not list is removed, but a file without
                                              the key deny leaves the deny rules unchanged
  access import --passwords FILE --acl FILE   add the users and rules from mosquitto's files

apply never changes a stored password and never lifts a block, so an old file cannot undo them.
apply and import are atomic. import lists the lines that work differently in Jangada than in
mosquitto, such as patterns that it has to grant to each user by name.`,
  check(_verb, _args, given) {
    if (given["no-hashes"] === true && given["with-hashes"] === true)
      throw new ConfigError("flag --with-hashes: not together with --no-hashes");
  },
  target: selectNode,
});

async function why(
  base: URL,
  [name = "", permissions = "", topic]: readonly string[],
  given: AccessOptions,
): Promise<void> {
  const user = name === ANONYMOUS || name === EVERYONE ? undefined : name;
  if (user?.startsWith("@"))
    throw new ConfigError(`access why takes a user or ${ANONYMOUS}; for a group, name one of its users`);
  const groups = given.groups && splitCommaList(given.groups).map(groupOf).join(",");
  for (const permission of parsePermissions(permissions)) {
    const query = { user, right: permission, topic, clientId: given["client-id"], groups };
    const response = await call<Wire.GrantReason>(
      base,
      "GET access/why",
      { allowed: "boolean", grants: "array" },
      { query },
    );
    await report(given, response, [
      `${response.allowed ? "allowed" : "refused"}: ${response.reason}`,
      ...(response.deniedBy ? [`  by deny ${formatGrant(response.deniedBy)}`] : []),
      ...response.grants.map((grant) => `  ${response.allowed ? "by" : "has"} ${formatGrant(grant)}`),
    ]);
  }
}

async function exportRules(base: URL, _args: readonly string[], given: AccessOptions): Promise<void> {
  const parts = { ...(await clientOf(base).access.export({ withHashes: given["with-hashes"] })) };
  // Import lazily, so that other commands start without loading the YAML library.
  const { formatAccessFile } = await import("./access-file.ts");
  await print(given.json === true ? `${JSON.stringify(parts)}\n` : formatAccessFile(parts));
}

async function apply(base: URL, [file = ""]: readonly string[], given: AccessOptions): Promise<void> {
  const { parseAccessFile } = await import("./access-file.ts");
  const { body, warnings, located } = parseAccessFile(
    warnUnlessNfc(file, await fileText(file)),
    file === "-" ? "standard input" : file,
  );
  await warn(warnings);
  const isDry = given["dry-run"] === true;
  const shape = { changes: "array", closed: "boolean" } as const;
  const withHashes = given["with-hashes"];
  const send = (dryRun: boolean, force?: boolean): Promise<Wire.AccessChanges> =>
    call<Wire.AccessChanges>(base, "PUT access", shape, { query: { dryRun, withHashes, force }, body }).catch(
      (failure: unknown) => {
        const isOfFile = failure instanceof ClientFailure && failure.code === "invalid_request";
        throw isOfFile ? new ClientFailure(failure.code, located(failure.message)) : failure;
      },
    );
  if (!isDry) await confirmRemovals(given, async () => (await send(true)).removes ?? NO_REMOVALS);
  const response = await unlessLockedOut(given, (force) => send(isDry, force));
  const { changes } = response;
  await noteClosed(base, response);
  const sum = `${counted(changes.length, "change")} ${isDry ? "would be made" : "made"}`;
  await report(given, response, [...changes, changes.length === 0 ? "nothing to change" : sum]);
  await warn(response.warnings ?? []);
  if (response.removes)
    await warn([wouldText(removalsText(response.removes), skippingText(response.removes))]);
  if (!isDry && !response.closed && changes.length > 0)
    await warn(openNodeWarnings(base), stoppedDelayWarnings(base));
}

async function fromMosquitto(base: URL, _args: readonly string[], given: AccessOptions): Promise<void> {
  const { passwords, acl, anonymous } = given;
  if (passwords === acl)
    throw new ConfigError("access import needs --passwords FILE, --acl FILE, or both with a file each");
  const body = {
    passwords: passwords && warnUnlessNfc(passwords, await fileText(passwords)),
    acl: acl && warnUnlessNfc(acl, await fileText(acl)),
    anonymous,
    dryRun: given["dry-run"] || undefined,
  };
  const response = await importAccess(base, body);
  await noteClosed(base, response);
  await report(given, response, [formatImported(body.dryRun === true, response)]);
  if (given.json !== true) noteDifferences(acl ?? "", response);
  if (body.dryRun) return;
  if (acl === undefined && response.grants > 0)
    await warn([
      `without --acl, ${anonymous === true ? EVERYONE : "@users"} may read and write '#' and read '$SYS/#', as on mosquitto; a later import does not take that back, jangada revoke does`,
    ]);
  if (response.users === 0) await warn(openNodeWarnings(base));
}

function noteDifferences(file: string, { differences = [], differenceCount = 0 }: Wire.ImportedAccess): void {
  for (const { line, detail, offers } of differences) {
    noteWarning(`${file}, line ${line}: ${detail}`);
    for (const offer of offers) note(oneLine(`  ${formatSuggestedGrant(offer)}`));
  }
  if (differenceCount > differences.length) note(`warning: and ${differenceCount - differences.length} more`);
}
