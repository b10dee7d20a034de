/**
 * `jangada certs`: manages a private certificate authority (CA) in a local folder, which needs no running node.
 * It also revokes certificates in a cluster.
 */

import { generateKeyPairSync, type KeyObject, X509Certificate } from "node:crypto";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { CliCommand, Given } from "../base/command.ts";
import { note, oneLine, print } from "../base/output.ts";
import { reportUnchanged } from "../base/repeats.ts";
import { verbCommand } from "../base/verbs.ts";
// Work around a Node.js loading problem. If `X509Certificate.toLegacyObject` runs before `node:tls` is
// imported, `node:tls` lacks `createSecureContext` for the rest of the process.
import "node:tls";
import { quoted } from "../../../common/format.ts";
import { ConfigError } from "../../base/errors.ts";
import { count, path, printable, text, toggle } from "../../config/kinds.ts";
import {
  certsFailure,
  keepReplaced,
  readAuthority,
  readCertificate,
  readKey,
  refuseExisting,
  stemOf,
  writePair,
} from "./folder.ts";
import type { Holder } from "./issue.ts";
import { clientGroups, namesIn, serverNames } from "./names.ts";
import { checkSelection, listRevoked, NODE_FLAGS, restore, revoke, revokeOptions } from "./revoke.ts";

const DAY_MS = 86_400_000;
const DEFAULTS = { dir: "certs", names: "localhost,127.0.0.1,::1", days: 365 } as const;
/**
 * The maximum validity of a server certificate. Apple systems reject more than 825 days. Two are subtracted
 * because certificates are backdated by a day, and both the first and the last day count.
 */
const SERVER_DAYS_MAX = 823;

const options = {
  names: {
    kind: text("A,B"),
    help: `the host names and IP addresses that clients connect to (default: ${DEFAULTS.names})`,
  },
  groups: { kind: printable("A,B"), help: "the client's groups" },
  days: {
    kind: count(1, 36_500),
    help: `the certificate's validity in days (default: ${DEFAULTS.days}; at most ${SERVER_DAYS_MAX} for the nodes' certificate)`,
  },
  rsa: {
    kind: toggle(),
    help: "use RSA keys for this CA and all its certificates, for devices that do not support ECDSA",
  },
  dir: { kind: path(), help: `the CA's folder (default: ${DEFAULTS.dir})` },
  ...revokeOptions,
};

type CertsOptions = Given<typeof options>;

export const certs: CliCommand = verbCommand({
  name: "certs",
  usage: "certs SUBCOMMAND [CLIENT]",
  summary: "create a private CA and TLS certificates (mTLS), and revoke certificates",
  options,
  verbs: {
    init: { takes: [], flags: ["names", "rsa", "days", "dir"], run: init },
    client: { takes: ["CLIENT"], flags: ["groups", "days", "dir"], run: client },
    renew: { takes: ["[CLIENT]"], flags: ["names", "groups", "days", "dir"], run: renew },
    revoke: {
      takes: ["[CLIENT]"],
      flags: ["serial", "issuer", "file", "crl", "dir", ...NODE_FLAGS],
      run: revoke,
    },
    revoked: { takes: [], flags: NODE_FLAGS, run: listRevoked },
    restore: { takes: [], flags: ["serial", "issuer", "file", ...NODE_FLAGS], run: restore },
  },
  help: `Subcommands:
  certs init             create a CA (ca.pem, ca.key) and a certificate for the nodes (server.pem,
                         server.key)
  certs client CLIENT    create clients/CLIENT.pem and its key, which authenticate as the user
                         CLIENT
  certs renew [CLIENT]   renew the nodes' certificate, or a client's, with the same CA and key
  certs revoke [CLIENT]  revoke the client's certificates in the whole cluster, or those of
                         --serial, --file or --crl
  certs revoked          list the revoked certificates
  certs restore          undo the revocation of --serial or --file

A renewed certificate keeps its names or groups unless you give new ones. The command never
overwrites a CA or a key. Revoking needs a running node, and works for any CA.`,
  advice: [[["host", "hosts", "hostname", "san", "domain", "ip", "address"], "did you mean --names?"]],
  check(verb, args, given) {
    if (verb === "revoke" || verb === "restore") checkSelection(verb, args, given);
    if (args.length === 0 && (given.days ?? 0) > SERVER_DAYS_MAX)
      throw new ConfigError(
        `flag --days: at most ${SERVER_DAYS_MAX} for a server, or Apple's systems refuse it`,
      );
  },
  target: (given) => given.dir ?? DEFAULTS.dir,
});

/**
 * Generates an RSA or P-256 private key. RSA keys have 2048 bits, because some devices accept no larger key,
 * even for the CA.
 */
function newKey(isRsa: boolean): KeyObject {
  return isRsa
    ? generateKeyPairSync("rsa", { modulusLength: 2_048 }).privateKey
    : generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey;
}

async function init(directory: string, _args: readonly string[], given: CertsOptions): Promise<void> {
  const names = serverNames(given.names ?? DEFAULTS.names);
  const ca = join(directory, "ca");
  const server = stemOf(directory);
  if (isIssued(directory, { names }, given))
    return reportUnchanged({}, `${ca}.pem and ${server}.pem exist, for ${names.join(", ")}`);
  refuseExisting(ca, "jangada certs renew [--names A,B] keeps this CA, and another --dir starts a new one");
  refuseExisting(server, "choose another --dir");
  const { issueAuthority } = await import("./issue.ts");
  const key = newKey(given.rsa ?? false);
  writePair(ca, await issueAuthority(key), key);
  await say(`${ca}.pem: give it to every client; keep ${ca}.key secret, the nodes do not need it`);
  await write(directory, { names }, given);
  const [cert, serverKey, clientCa] = [`${server}.pem`, `${server}.key`, `${ca}.pem`].map((file) =>
    quoted(file),
  );
  await say(`next: jangada serve --tls-cert ${cert} --tls-key ${serverKey} --tls-client-ca ${clientCa}`);
}

async function client(directory: string, [user = ""]: readonly string[], given: CertsOptions): Promise<void> {
  const groups = clientGroups(given.groups ?? "");
  const stem = stemOf(directory, user);
  if (isIssued(directory, { user, groups }, given))
    return reportUnchanged({}, `${stem}.pem exists, for ${user}`);
  refuseExisting(stem, "jangada certs renew CLIENT renews it");
  await write(directory, { user, groups }, given);
  if (/[+#/]/.test(user)) note("warning: grants with %u match nothing for a name with +, # or /");
}

async function renew(directory: string, [user]: readonly string[], given: CertsOptions): Promise<void> {
  if ((user === undefined ? given.groups : given.names) !== undefined)
    throw new ConfigError("certs renew takes --names for the server, or a CLIENT with --groups");
  if (given.names !== undefined) return await write(directory, { names: serverNames(given.names) }, given);
  const stem = stemOf(directory, user);
  const old = readCertificate(stem);
  if (user === undefined) {
    const names = old === undefined ? [] : namesIn(old);
    if (names.length === 0)
      throw certsFailure(`${stem}.pem is missing or has no names; check --dir, or give --names`);
    return await write(directory, { names }, given);
  }
  const subject = old?.toLegacyObject().subject;
  // Check that the certificate to renew really belongs to `user`. On a case-insensitive file system, opening
  // `alice.pem` may have read the certificate of a different user named `Alice`.
  if (old === undefined || subject?.CN !== user)
    throw certsFailure(
      `${stem}.pem is missing or another user's; check --dir, or make it with jangada certs client`,
    );
  const groups = given.groups === undefined ? [subject.O ?? []].flat() : clientGroups(given.groups);
  keepReplaced(directory, user, old);
  await write(directory, { user, groups }, given);
}

/** Returns whether the folder has a valid certificate and key for `holder`, made with the same flags. */
function isIssued(directory: string, holder: Holder, given: CertsOptions): boolean {
  const stem = stemOf(directory, "user" in holder ? holder.user : undefined);
  const ca = readCertificate(join(directory, "ca"));
  const certificate = readCertificate(stem);
  const key = readKey(stem);
  if (ca === undefined || certificate === undefined || key === undefined) return false;
  const endsMs = Date.parse(certificate.validTo);
  if (endsMs < Date.now() || !certificate.verify(ca.publicKey) || !certificate.checkPrivateKey(key))
    return false;
  // A certificate is backdated by a day, and ends with its CA at the latest.
  const days = Math.round((endsMs - Date.parse(certificate.validFrom)) / DAY_MS) - 1;
  const askedDays = given.days ?? DEFAULTS.days;
  if (certificate.validTo === ca.validTo ? days > askedDays : days !== askedDays) return false;
  const isSame = (one: readonly string[], other: readonly string[]): boolean =>
    isDeepStrictEqual(new Set(one), new Set(other));
  if ("names" in holder)
    return (
      isSame(namesIn(certificate), holder.names) && (key.asymmetricKeyType === "rsa") === (given.rsa ?? false)
    );
  const { subject } = certificate.toLegacyObject();
  return subject.CN === holder.user && isSame([subject.O ?? []].flat(), holder.groups);
}

async function write(
  directory: string,
  holder: Holder,
  { days = DEFAULTS.days }: CertsOptions,
): Promise<void> {
  const authority = readAuthority(directory);
  const stem = stemOf(directory, "user" in holder ? holder.user : undefined);
  const existingKey = readKey(stem);
  const key = existingKey ?? newKey(authority.key.asymmetricKeyType === "rsa");
  const { issue } = await import("./issue.ts");
  const pem = await issue(authority, holder, key, days);
  writePair(stem, pem, existingKey === undefined ? key : undefined);
  const names = "user" in holder ? [holder.user, ...holder.groups.map((group) => `@${group}`)] : holder.names;
  const { validTo } = new X509Certificate(pem);
  await say(
    `${stem}.pem and ${stem}.key: for ${names.join(", ")}, until ${new Date(validTo).toISOString().slice(0, 10)}`,
  );
  if (validTo === new X509Certificate(authority.pem).validTo) note("warning: it ends early, with its CA");
}

function say(line: string): Promise<void> {
  return print(`${oneLine(line)}\n`);
}
