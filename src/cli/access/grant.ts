/** `jangada grant` and `jangada revoke`: add and remove a user's or group's permissions on a topic filter. */

import { JangadaError } from "../../../clients/js/src/base/errors.ts";
import type { NewGrant } from "../../../clients/js/src/wire.ts";
import { type CliCommand, jsonOption, optionsHelp, readArguments } from "../base/command.ts";
import { report } from "../base/output.ts";
import { reportUnchanged } from "../base/repeats.ts";
import { checkCount } from "../base/verbs.ts";
import { clientOf } from "../remote/api.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { formatPermissions } from "./api.ts";
import { parseRule, RULE_ARGUMENTS } from "./names.ts";
import {
  denyRuleWarnings,
  filterWarnings,
  openNodeWarnings,
  remainingGrantWarnings,
  stoppedDelayWarnings,
  warn,
} from "./warnings.ts";

const options = { json: jsonOption, ...nodeOptions };

function grantOf(command: string, args: readonly string[]): NewGrant {
  checkCount(command, RULE_ARGUMENTS, args);
  return parseRule(args);
}

export const grant: CliCommand = {
  name: "grant",
  usage: "grant WHO RIGHTS FILTER",
  summary: "give a user or a group permission to read or write topics",
  options,
  takes: RULE_ARGUMENTS,
  details: () => `Arguments:
  WHO      a user or a @group. The built-in groups are @everyone, @users (authenticated clients),
           @anonymous (unauthenticated clients) and @admins.
  RIGHTS   the permissions: read (subscribe), write (publish), publisher (see who published a
           message), or several, such as read,write
  FILTER   a topic filter, in single quotes. Besides + and #, it may have %u for the user's name and
           %c for the client id.

A client may do whatever any of its grants allows, unless a deny rule (jangada deny) forbids it.
jangada access export lists all grants. This example lets each device use its own topics:

  jangada grant @devices read,write 'devices/%u/#'

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    const asked = grantOf("grant", positionals);
    const base = await selectNode(given);
    const { warnings = [] } = await clientOf(base).grants.add(asked.to, asked.rights, asked.filter);
    await report(given, asked, [`granted ${formatPermissions(asked)}`]);
    await warn(warnings, filterWarnings(asked), openNodeWarnings(base), denyRuleWarnings(base, asked));
    return 0;
  },
};

export const revoke: CliCommand = {
  name: "revoke",
  usage: "revoke WHO RIGHTS FILTER",
  summary: "remove a grant; this also applies to clients that are connected",
  options,
  takes: RULE_ARGUMENTS,
  details:
    () => `Use the same arguments as for jangada grant. The command warns you if another grant still allows the
same access. If there is no such grant, it fails only if another one allows that access.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    const asked = grantOf("revoke", positionals);
    const base = await selectNode(given);
    try {
      await clientOf(base).grants.delete(asked.to, asked.rights, asked.filter);
    } catch (failure) {
      if (!(failure instanceof JangadaError && failure.code === "grant_not_found")) throw failure;
      // The result holds only if no other grant, such as one with a wider filter, allows the same access.
      for await (const _remaining of remainingGrantWarnings(base, asked)) throw failure;
      await reportUnchanged(given, failure.message);
      return 0;
    }
    await report(given, asked, [`revoked ${formatPermissions(asked)}`]);
    await warn(openNodeWarnings(base), remainingGrantWarnings(base, asked), stoppedDelayWarnings(base));
    return 0;
  },
};
