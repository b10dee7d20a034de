/** `jangada certs revoke`, `revoked` and `restore`, which manage the cluster's list of revoked certificates. */
import type { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { quoted } from "../../../common/format.ts";
import { ConfigError, JangadaError } from "../../base/errors.ts";
import { path, printable } from "../../config/kinds.ts";
import { isRoot } from "../../services/security/authorities.ts";
import { certificatesIn, readTlsFile } from "../../services/security/certificate-files.ts";
import { parseSerial, readCertificateId } from "../../services/security/certificate-ids.ts";
import { type Given, jsonOption } from "../base/command.ts";
import { timeText } from "../base/describe.ts";
import { counted, note, oneLine, report } from "../base/output.ts";
import { call, rowsOf } from "../remote/api.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { readCrlFile } from "./crl.ts";
import { certsFailure, readCertificate, readReplaced, retire, stemOf } from "./folder.ts";
import { asHex, type NamedCertificate, REVOKED_CERTIFICATES, sendRevocations } from "./send-revocations.ts";

export const revokeOptions = {
  serial: {
    kind: printable("HEX"),
    isGuard: true,
    help: "the certificate's serial number, as jangada clients show, openssl or a browser prints it",
  },
  issuer: {
    kind: printable("CA"),
    isGuard: true,
    help: "with --serial: the name of the CA, or the file with its certificate; a short serial number needs it",
  },
  file: { kind: path("FILE"), isGuard: true, help: "the certificate of a client or an intermediate CA" },
  crl: {
    kind: path("FILE"),
    isGuard: true,
    help: "revoke every certificate in these certificate revocation lists (PEM or DER)",
  },
  json: jsonOption,
  ...nodeOptions,
};

type RevokeOptions = Given<typeof revokeOptions>;

/** The flags that select a node, which the subcommands that only write files reject. */
export const NODE_FLAGS = ["json", ...Object.keys(nodeOptions)] as (keyof RevokeOptions)[];

/** Throws `ConfigError` unless the arguments name the certificates in exactly one way. */
export function checkSelection(
  verb: string,
  args: readonly string[],
  given: RevokeOptions & { readonly dir?: string },
): void {
  const { serial, issuer, file, crl, dir } = given;
  if (dir !== undefined && args.length === 0) throw new ConfigError("flag --dir: only with a CLIENT");
  if ([args[0], serial, file, crl].filter((it) => it !== undefined).length !== 1)
    throw new ConfigError(
      `certs ${verb} needs one of ${verb === "revoke" ? "CLIENT, --serial, --file and --crl" : "--serial and --file"}`,
    );
  if (issuer !== undefined && serial === undefined)
    throw new ConfigError("flag --issuer: only with --serial");
}

export async function revoke(
  directory: string,
  [user]: readonly string[],
  given: RevokeOptions,
): Promise<void> {
  if (given.crl !== undefined) return await revokeListed(given.crl, given);
  const certificates = user === undefined ? await namedBy(given) : issuedTo(directory, user);
  const counts = await sendRevocations(await selectNode(given), certificates, user);
  const lines = certificates.map((it) => `revoked ${certificateText(it)}`);
  const unlisted = counts.added - certificates.length;
  if (unlisted > 0) lines.push(`revoked ${counted(unlisted, "other certificate")} that its sessions have`);
  await report(given, { ...counts, certificates }, lines);
  if (counts.sessions === 0 && counts.added > 0)
    note(
      "no MQTT session has used it, so check that it is the device's; jangada clients show gives a connected one's serial number, and jangada user block stops all of a user's certificates",
    );
  const folder = user === undefined ? undefined : retire(directory, user);
  if (folder !== undefined && user !== undefined)
    note(
      oneLine(
        `its files are now in ${folder}; jangada certs client ${quoted(user)} makes a new key and certificate`,
      ),
    );
}

async function revokeListed(file: string, given: RevokeOptions): Promise<void> {
  const lists = readCrlFile(file, `flag --crl ${JSON.stringify(file)}`);
  const counts = await sendRevocations(
    await selectNode(given),
    lists.flatMap(({ certificates }) => certificates),
  );
  const listed = lists.map(({ issuer, certificates }) => ({ issuer, count: certificates.length }));
  await report(given, { ...counts, lists: listed }, [
    ...listed.map(({ issuer, count }) => `${issuer} lists ${counted(count, "certificate")}`),
    `revoked ${counted(counts.added, "new certificate")}`,
  ]);
}

export async function listRevoked(
  _directory: string,
  _args: readonly string[],
  given: RevokeOptions,
): Promise<void> {
  const asked = { path: REVOKED_CERTIFICATES, field: "certificates" };
  for await (const row of rowsOf<Wire.RevokedCertificate>(await selectNode(given), asked, {
    serial: "string",
  }))
    await report(given, row, [[row.serial, row.issuer ?? "any CA", `since ${timeText(row.revokedAt)}`]]);
}

export async function restore(
  _directory: string,
  _args: readonly string[],
  given: RevokeOptions,
): Promise<void> {
  const certificates = await namedBy(given);
  const base = await selectNode(given);
  for (const { issuer, serial } of certificates) {
    await call(base, `DELETE ${REVOKED_CERTIFICATES}`, {}, { query: { issuer, serial: asHex(serial) } });
    await report(given, { issuer, serial }, [`restored the certificate ${serial}`]);
  }
}

function certificateText({ issuer, serial }: NamedCertificate): string {
  return `the certificate ${serial} from ${issuer ?? "any CA"}`;
}

function idOf({ raw }: X509Certificate): NamedCertificate {
  const { issuer, serial } = readCertificateId(raw);
  return { issuer, serial };
}

/** Returns a client's certificates in the CA's folder. Those that it had before a renewal are still valid too. */
function issuedTo(directory: string, user: string): NamedCertificate[] {
  const stem = stemOf(directory, user);
  // On a case-insensitive file system, the files may be those of another user.
  const own = [readCertificate(stem) ?? [], ...readReplaced(directory, user)]
    .flat()
    .filter((certificate) => certificate.toLegacyObject().subject?.CN === user);
  if (own.length === 0)
    throw certsFailure(`${stem}.pem is missing or another user's; check --dir, or give --serial or --file`);
  return own.map(idOf);
}

async function namedBy({ serial, issuer, file = "" }: RevokeOptions): Promise<NamedCertificate[]> {
  if (serial === undefined) return await inFile(file);
  return [{ serial: serialIn(serial), ...(issuer !== undefined && { issuer: await authorityIn(issuer) }) }];
}

function serialIn(text: string): string {
  try {
    return parseSerial(text);
  } catch (error) {
    throw error instanceof JangadaError ? new ConfigError(`flag --serial: ${error.message}`) : error;
  }
}

/** Returns the certificates that a file stands for. The CAs that follow them as their chain are left out. */
async function inFile(name: string): Promise<NamedCertificate[]> {
  const file = await readTlsFile("flag --file", name);
  if (file.bytes.includes("BEGIN X509 CRL"))
    throw new ConfigError(`${file.place}: this is a CRL; give it as --crl`);
  const all = certificatesIn(file);
  const lowest = all.filter((one) => !all.some((below) => below !== one && below.checkIssued(one)));
  if (lowest.length === 0 || lowest.some((one) => one.ca && isRoot(one)))
    throw new ConfigError(
      `${file.place}: a root CA cannot be revoked; take it out of --tls-client-ca on every node, and restart them to disconnect its clients`,
    );
  return lowest.map(idOf);
}

/** Returns the name of the CA that `--issuer` gives by its name, or by a file with its certificate. */
async function authorityIn(issuer: string): Promise<string> {
  if (issuer.includes("=") && !existsSync(issuer)) return issuer;
  const file = await readTlsFile("flag --issuer", issuer);
  const authorities = certificatesIn(file).filter((one) => one.ca || isRoot(one));
  const [name, ...others] = new Set(authorities.map(({ raw }) => readCertificateId(raw).subject));
  if (name === undefined)
    throw new ConfigError(`${file.place}: this is not a CA's certificate; to revoke it, give it as --file`);
  if (others.length > 0)
    throw new ConfigError(
      `${file.place}: the file has several CAs; give one of their names: ${[name, ...others].map((it) => quoted(it)).join(" or ")}`,
    );
  return name;
}
