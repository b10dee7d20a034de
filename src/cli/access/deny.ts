/** `jangada deny`: adds, lists and removes deny rules. */

import { type CliCommand, type Given, jsonOption } from "../base/command.ts";
import { report } from "../base/output.ts";
import { verbCommand } from "../base/verbs.ts";
import { clientOf } from "../remote/api.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { formatPermissions } from "./api.ts";
import { parsePermissions, parseRule, RULE_ARGUMENTS } from "./names.ts";
import {
  denyRuleWarnings,
  openNodeWarnings,
  stoppedDelayWarnings,
  syntaxWarnings,
  warn,
} from "./warnings.ts";

const options = { json: jsonOption, ...nodeOptions };

type DenyOptions = Given<typeof options>;

export const deny: CliCommand = verbCommand({
  name: "deny",
  usage: "deny [add|ls|rm] WHO RIGHTS FILTER",
  summary: "forbid a user or a group to read or write topics, whatever the grants allow",
  options,
  verbs: {
    add: { takes: RULE_ARGUMENTS, run: add },
    ls: { takes: ["[WHO]"], run: list },
    rm: { takes: RULE_ARGUMENTS, run: remove },
  },
  optionalVerb: {
    word: "add",
    // Anything else, such as `deny remove ana read a`, is reported as an unknown subcommand.
    fits: (args) => args.length === RULE_ARGUMENTS.length || /^(read|write|publisher)\b/i.test(args[1] ?? ""),
  },
  help: `Subcommands:
  deny [add] WHO RIGHTS FILTER   add a deny rule; this also applies to clients that are connected
  deny ls [WHO]                  list all deny rules, or those of one user or group
  deny rm WHO RIGHTS FILTER      remove a deny rule

The arguments are those of jangada grant. A deny rule overrides every grant, including those in
tokens, but does not apply to administrators. This example keeps guests away from the locks:

  jangada deny @guests read,write 'house/locks/#'`,
  check(verb, [, permissions = ""]) {
    if (verb !== "ls") parsePermissions(permissions);
  },
  target: selectNode,
});

async function add(base: URL, args: readonly string[], given: DenyOptions): Promise<void> {
  const asked = parseRule(args);
  const { warnings = [] } = await clientOf(base).denyRules.add(asked.to, asked.rights, asked.filter);
  await report(given, asked, [`denied ${formatPermissions(asked)}`]);
  await warn(warnings, syntaxWarnings(asked.filter), openNodeWarnings(base), stoppedDelayWarnings(base));
}

async function list(base: URL, [to]: readonly string[], given: DenyOptions): Promise<void> {
  for (const rule of await clientOf(base).denyRules.list(to))
    await report(given, rule, [[rule.to, rule.right, rule.filter]]);
}

async function remove(base: URL, args: readonly string[], given: DenyOptions): Promise<void> {
  const asked = parseRule(args);
  await clientOf(base).denyRules.delete(asked.to, asked.rights, asked.filter);
  await report(given, asked, [`removed the deny rule ${formatPermissions(asked)}`]);
  await warn(denyRuleWarnings(base, asked));
}
