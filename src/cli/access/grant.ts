/** `jangada grant` and `jangada revoke`. */
import { type CliCommand, optionsHelp, readArguments } from "../base/command.js";
import { checkCount } from "../base/verbs.js";
import { logIn, nodeOptions } from "../remote/log-in.js";
import { ANSWERS, call, grantWords, jsonOption, report } from "./api.js";
import { rightsOf } from "./names.js";
import { type GivenGrant, ofFilter, ofOpenNode, ofRemainingGrants, ofUnknownName, warn } from "./warnings.js";

const options = { json: jsonOption, ...nodeOptions };
const takes = ["WHO", "read|write|read,write", "FILTER"];

function grantOf(command: string, args: readonly string[]): GivenGrant {
  checkCount(command, takes, args);
  const [to = "", rights = "", filter = ""] = args;
  return { to, rights: rightsOf(rights), filter };
}

function wordsOf(asked: GivenGrant): string {
  return grantWords({ ...asked, right: asked.rights.join(",") });
}

export const grant: CliCommand = {
  name: "grant",
  usage: "grant WHO RIGHTS FILTER",
  summary: "let a user or a group read or write topics",
  options,
  takes,
  details: () =>
    "WHO is a user or a @group. Built in: @everyone, @users (with a login), @anonymous (without one), @admins.\n" +
    "RIGHTS is read, write or read,write. FILTER, in single quotes, may have + and #, %u for the user and %c for the client id.\n" +
    `Grants only add up. jangada access export lists them all.\n\n  jangada grant @devices read,write 'devices/%u/#'\n\n${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    const asked = grantOf("grant", positionals);
    const base = await logIn(given);
    await call(base, "POST access/grants", ANSWERS.grants, { body: asked });
    await report(given, asked, [`granted ${wordsOf(asked)}`]);
    await warn(ofFilter(asked), ofOpenNode(base), ofUnknownName(base, asked.to));
    return 0;
  },
};

export const revoke: CliCommand = {
  name: "revoke",
  usage: "revoke WHO RIGHTS FILTER",
  summary: "take a grant back, also from connected clients",
  options,
  takes,
  details: () =>
    `Takes the arguments that jangada grant was given. Warns when another grant still allows the same.\n\n${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    const asked = grantOf("revoke", positionals);
    const base = await logIn(given);
    await call(base, "DELETE access/grants", ANSWERS.nothing, {
      query: { ...asked, rights: asked.rights.join(",") },
    });
    await report(given, asked, [`revoked ${wordsOf(asked)}`]);
    await warn(ofOpenNode(base), ofRemainingGrants(base, asked));
    return 0;
  },
};
