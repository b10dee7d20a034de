/**
 * Plans the import of authentication and authorization. mosquitto can configure them per listener, whereas a
 * cluster has one set of rules.
 */
import { isLoopback } from "../../../config/hosts.ts";
import type { ConfLine, Section } from "../conf/line.ts";
import { PLUGIN_OPTION } from "../conf/options.ts";
import { readText } from "../conf/paths.ts";
import type { Conf } from "../conf/read-conf.ts";
import { addBackendVerdicts } from "./auth-plugins.ts";
import { identityLineOf, planClientCertificates } from "./certificates.ts";
import { type Draft, fileOfLine } from "./draft.ts";
import { isAnonymousByDefault, keepPagesOut, type Listener } from "./listeners.ts";

export interface RulesFile {
  readonly line: ConfLine;
  readonly path: string;
  readonly text: string;
}

export interface AuthPlan {
  /** Whether mosquitto had no access control, so that any client could do anything with any credentials. */
  readonly hasNoRules: boolean;
  /** Whether the node needs no users either, because only the programs of its machine can reach it. */
  readonly isOpen: boolean;
  readonly isAnonymous: boolean;
  readonly passwords: readonly RulesFile[];
  readonly acl: RulesFile | undefined;
  /**
   * Whether a plugin enforced permissions that the import cannot read. If so, a missing ACL file does not
   * mean that everything is allowed.
   */
  readonly hasUnknownRules: boolean;
}

/** The authentication and ACL configuration of one mosquitto listener. */
interface ListenerAuth {
  readonly listener: Listener;
  readonly passwords: readonly ConfLine[];
  readonly acls: readonly ConfLine[];
  readonly hasUnknownRules: boolean;
  readonly anonymousLine: ConfLine | undefined;
  /** The effective value of `allow_anonymous`, after applying mosquitto's default. */
  readonly allowsAnonymous: boolean;
  readonly needsCertificate: boolean;
  /** Whether the certificate names the user, in which case mosquitto checks no password. */
  readonly usesCertificateName: boolean;
}

/** Matches an ACL that has rules for particular user names. */
const NAMES_USERS = /^\s*(?:user\s|pattern\s.*%u)/m;
const PLUGINS = ["auth_plugin", "plugin", "global_plugin"];
const HARMLESS_PLUGINS = /persist[-_]sqlite|sparkplug[-_]aware/;

export function planAuth(conf: Conf, listeners: readonly Listener[], draft: Draft): AuthPlan {
  const guards = listeners.map((listener) => guardOf(conf, listener));
  const isAnonymous =
    guards.length > 0 && guards.every((one) => one.allowsAnonymous && !one.needsCertificate);
  const hasUnknownRules = guards.length === 0 || guards.some((one) => one.hasUnknownRules);
  const importsPasswords = guards.some(({ passwords }) => passwords.length > 0);
  const hasAcl = guards.some(({ acls }) => acls.length > 0);
  const hasNoRules = isAnonymous && !hasUnknownRules && !importsPasswords && !hasAcl;
  // Every client can manage a node without users, so it must be out of the reach of other machines and sites.
  const isOpen =
    hasNoRules && listeners.every(({ host, setting }) => isLoopback(host) && !setting.startsWith("http"));
  const believesNames =
    isAnonymous && !hasUnknownRules && guards.some(({ passwords }) => passwords.length === 0);
  if (believesNames && !isOpen) draft.set("ignore-unknown-users", true);
  if (isAnonymous) keepPagesOut(draft);
  for (const guard of guards) {
    const { listener, passwords, allowsAnonymous } = guard;
    sayOfAnonymous(conf, guard, { isOpen, isAnonymous }, draft);
    const needsPassword = passwords.length > 0 || (guard.hasUnknownRules && !guard.usesCertificateName);
    planClientCertificates(
      conf,
      listener,
      { needsPassword, allowsAnonymous, importsPasswords, hasAcl },
      draft,
    );
  }
  const passwords = takePasswords(conf, guards, draft);
  const acl = takeAcl(conf, guards, draft);
  if (acl !== undefined && believesNames && passwords.length === 0 && NAMES_USERS.test(acl.text))
    acl.line.addVerdict(
      "opener",
      "without a password file mosquitto believed any name, whereas here such clients get the rules of clients without a name, and not those of their user; give them passwords with mosquitto_passwd, and add password_file",
    );
  if (guards.some((one) => one.hasUnknownRules))
    acl?.line.addVerdict(
      "opener",
      "a plugin may have forbidden what this file allows; remove the line and grant what is needed with jangada grant, or remove the plugin",
    );
  for (const [line, options] of conf.plugins) sayOfPlugin(line, options);
  return { isOpen, hasNoRules, isAnonymous, passwords, acl, hasUnknownRules };
}

/**
 * Finds the mosquitto.conf line that names a plugin's password or ACL file, such as
 * `plugin_opt_acl_file PATH`. `loader` is the line that loads the plugin, and `options` are the plugin's
 * option lines. Only the password-file and acl-file plugins of mosquitto 2.1 are recognized. For others,
 * returns `undefined`.
 */
function fileOfPlugin(loader: ConfLine, options: Section, kind: "password" | "acl"): ConfLine | undefined {
  if (!new RegExp(`${kind}[-_]file[^/\\\\]*$`).test(loader.value)) return undefined;
  return options.get(`plugin_opt_${kind}_file`, `auth_opt_${kind}_file`);
}

function guardOf(conf: Conf, listener: Listener): ListenerAuth {
  const { section, isTls } = listener;
  const own = conf.isPerListener ? section : conf.broker;
  const used = section.all("plugin_use").map((line) => {
    const loader = conf.broker.all("plugin_load").find(({ word }) => word === line.word);
    if (loader === undefined) line.addVerdict("failed", "no plugin_load has this name; correct it");
    else line.addVerdict("carried", `see ${loader.place}`);
    return loader;
  });
  const loaders = [...own.all(...PLUGINS), ...conf.broker.all("global_plugin"), ...used];
  const plugins = [...conf.plugins].filter(([line]) => loaders.includes(line));
  const filesOf = (kind: "password" | "acl"): ConfLine[] =>
    [own.get(`${kind}_file`), ...plugins.map((one) => fileOfPlugin(...one, kind))].flatMap(
      (line) => line ?? [],
    );
  const passwords = filesOf("password");
  const hasUnknownRules = plugins.some(
    (one) =>
      !(
        HARMLESS_PLUGINS.test(one[0].value) ||
        fileOfPlugin(...one, "password") ||
        fileOfPlugin(...one, "acl")
      ),
  );
  const anonymousLine = section.get("listener_allow_anonymous") ?? own.get("allow_anonymous");
  const hasAuthentication = passwords.length > 0 || hasUnknownRules || own.all("psk_file").length > 0;
  const isEncrypted = isTls || section.all("enable_proxy_protocol").length > 0;
  const needsCertificate = isEncrypted && section.get("require_certificate")?.isTrue === true;
  const usesCertificateName = needsCertificate && identityLineOf(section) !== undefined;
  return {
    listener,
    passwords: usesCertificateName ? [] : passwords,
    acls: filesOf("acl"),
    hasUnknownRules,
    anonymousLine,
    allowsAnonymous:
      anonymousLine?.isTrue ?? (isAnonymousByDefault(conf) && !(conf.version === "1.6" && hasAuthentication)),
    needsCertificate,
    usesCertificateName,
  };
}

function sayOfAnonymous(
  conf: Conf,
  guard: ListenerAuth,
  all: Pick<AuthPlan, "isOpen" | "isAnonymous">,
  draft: Draft,
): void {
  const { anonymousLine: line, listener, passwords } = guard;
  if (all.isOpen)
    draft.addVerdict(
      line,
      "differs",
      "every program of this machine gets in, as in mosquitto, and can also manage the node; jangada user add admin ends both",
    );
  else if (all.isAnonymous) {
    draft.addVerdict(line, "carried", "clients without a name get the grants of @anonymous and @everyone");
    if (passwords.length === 0 && !guard.hasUnknownRules)
      draft.addVerdict(
        line,
        "carried",
        "ignore-unknown-users: so do clients with a made-up name or password",
      );
  } else if (guard.needsCertificate)
    line?.addVerdict("carried", `clients of port ${listener.port} must log in`);
  else if (guard.allowsAnonymous)
    draft.addVerdict(
      line,
      "dropped",
      `all ports have the same rules and another listener asks for a login, so clients of port ${listener.port} need one too; give them one with jangada user add, or open topics on every port, also to the network, with jangada grant @anonymous`,
    );
  else if (conf.version === "1.6" && passwords.length === 0 && !guard.hasUnknownRules)
    draft.addVerdict(
      line,
      "dropped",
      "without a password file mosquitto 1.6 let in every client that sent a name, and a node lets in none; set allow_anonymous true, or add password_file",
    );
  else if (line !== undefined || passwords.length > 0 || guard.hasUnknownRules)
    line?.addVerdict("carried", "clients must log in");
  else
    draft.addVerdict(
      listener.line,
      "differs",
      "mosquitto 2 lets no client in without allow_anonymous or a password file, and neither does the node; add users with jangada user add, or --mosquitto-version 1.6 if the file is of that version",
    );
}

function read(conf: Conf, line: ConfLine): RulesFile | undefined {
  const path = conf.locate(line.value);
  return fileOfLine(line, () => ({ line, path, text: readText(path) }));
}

function takePasswords(conf: Conf, guards: readonly ListenerAuth[], draft: Draft): readonly RulesFile[] {
  const files = new Map<string, RulesFile>();
  for (const line of new Set(guards.flatMap(({ passwords }) => passwords))) {
    const file = read(conf, line);
    if (file === undefined) continue;
    files.set(file.path, files.get(file.path) ?? file);
    line.addVerdict("carried", `the users of ${file.path}, with their passwords`);
    // A listener that believed any name let these users in anyway. One with certificates has its own verdict.
    const other = guards.find(
      ({ passwords, allowsAnonymous, needsCertificate, hasUnknownRules }) =>
        !needsCertificate &&
        !(allowsAnonymous && passwords.length === 0 && !hasUnknownRules) &&
        !passwords.some(({ value }) => conf.locate(value) === file.path),
    );
    if (other !== undefined)
      draft.addVerdict(
        line,
        "opener",
        `all ports have the same users, so these could also log in at port ${other.listener.port}; give both listeners the same password file, or a node each`,
      );
  }
  return [...files.values()];
}

/**
 * Reads the ACL file of the first mosquitto listener that has one. Jangada has one set of permissions for all
 * ports, so other listeners' ACL files are reported as dropped. Merging the files would give clients more
 * access than they had on any one listener.
 */
function takeAcl(conf: Conf, guards: readonly ListenerAuth[], draft: Draft): RulesFile | undefined {
  const [first] = guards.flatMap(({ acls }) => acls);
  if (first === undefined) return undefined;
  const path = conf.locate(first.value);
  const file = read(conf, first);
  for (const { acls, listener } of guards) {
    if (acls.length === 0)
      draft.addVerdict(
        listener.line,
        "differs",
        `this listener had no ACL, and now has that of ${path}, as all ports do; give its users more with jangada grant`,
      );
    for (const line of acls) {
      if (conf.locate(line.value) !== path) {
        line.addVerdict(
          "dropped",
          `all ports have the same rules, those of ${path}; jangada access import --acl FILE adds this file's`,
        );
        line.addVerdict(
          "opener",
          `the clients of port ${listener.port} would get the permissions of ${path}; give both listeners the same ACL file, or a node each`,
        );
      } else if (file !== undefined) line.addVerdict("carried", `the rules of ${path}`);
    }
  }
  return file;
}

function sayOfPlugin(line: ConfLine, options: Section): void {
  const file = fileOfPlugin(line, options, "password") ?? fileOfPlugin(line, options, "acl");
  if (file !== undefined) {
    if (!file.hasVerdict) file.addVerdict("unneeded", "no listener that is carried over uses this plugin");
    line.addVerdict("unneeded", `a node needs no plugin for such a file; see ${file.place}`);
  } else if (/persist[-_]sqlite/.test(line.value))
    line.addVerdict("unneeded", "a node stores everything in its data directory");
  else if (HARMLESS_PLUGINS.test(line.value))
    line.addVerdict(
      "dropped",
      "a node loads no plugins, so it makes no $sparkplug/certificates topics; read the births from the topics' history",
    );
  else if (/dynamic[-_]security/.test(line.value))
    line.addVerdict(
      "dropped",
      "the clients, groups and roles of dynamic security are not read, so those clients cannot log in; list them with mosquitto_ctrl dynsec listClients and listRoles, and make them with jangada user add NAME --ask --groups @ROLE and jangada grant @ROLE",
    );
  else if (!addBackendVerdicts(line, options))
    line.addVerdict(
      "dropped",
      "a node loads no plugins, and the import grants nothing that this one may have forbidden; make its users with jangada user add or jangada issuer add, and their permissions with jangada grant, or let --login-url ask a service of your own",
    );
  const isLost = line.verdicts[0]?.kind === "dropped";
  for (const option of options.lines.filter(({ hasVerdict }) => !hasVerdict))
    option.addVerdict(
      isLost && PLUGIN_OPTION.test(option.option) ? "dropped" : "unneeded",
      `it is for the plugin; see ${line.place}`,
    );
}
