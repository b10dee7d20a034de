/**
 * Builds the body of `POST /access/import` from mosquitto's password and ACL files, and previews the
 * resulting users and grants.
 */
import { JangadaError } from "../../../base/errors.ts";
import type { DenyTarget } from "../../../services/security/mosquitto-acl-deny.ts";
import {
  type Imported,
  importOfMosquitto,
  type MosquittoFiles,
} from "../../../services/security/mosquitto-files.ts";
import type { AuthPlan, RulesFile } from "./auth.ts";

/**
 * The name of the administrator that the mosquitto import creates if there are no other users, because access
 * control starts only with the first user. Nobody can log in as this administrator until a password is set,
 * not even with a client certificate of the same name.
 */
export const ADMINISTRATOR = "jangada-admin";

/**
 * The text of a mosquitto ACL file that grants nothing: it names a user, but no topics. An empty file cannot
 * be used for this, because `POST /access/import` rejects it. Omitting the file would grant everything.
 */
export const NO_PERMISSIONS = `user ${ADMINISTRATOR}\n`;

const isEntry = (line: string): boolean => /^\s*[^#\s]/.test(line);
const hasEntries = ({ text }: RulesFile): boolean => text.split("\n").some(isEntry);

/**
 * Returns each user's password file line, keyed by user name. If several files list a user, the first one
 * wins.
 */
export function passwordLines({ passwords }: AuthPlan): ReadonlyMap<string, string> {
  const lines = new Map<string, string>();
  for (const { text, line: source } of passwords) {
    for (const line of text.split("\n").filter(isEntry)) {
      const name = line.slice(0, line.indexOf(":")).trim();
      if (!lines.has(name)) lines.set(name, line);
      else if (lines.get(name) !== line)
        source.addVerdict(
          "differs",
          `${JSON.stringify(name)} is in an earlier password file too, whose password counts; jangada user passwd sets another`,
        );
    }
  }
  return lines;
}

/**
 * The text of a mosquitto ACL file that allows everything, as mosquitto does without an ACL file. It uses
 * `pattern` lines, which apply to all clients. Lines for individual users would miss the clients that
 * authenticate by certificate and are in no password file.
 */
const ALL_PERMISSIONS = "pattern readwrite #\npattern read $SYS/#\n";

/**
 * Builds the body of `POST /access/import` from the `lines` of mosquitto's password file, and from its ACL
 * file.
 *
 * Without an ACL file, users normally get all permissions, as in mosquitto. They get none if that would
 * bypass restrictions: those that the cluster already has (`hasGrants`), or those of a mosquitto plugin.
 */
export function filesOf(auth: AuthPlan, lines: readonly string[], hasGrants: boolean): MosquittoFiles {
  const { acl, hasUnknownRules, isAnonymous } = auth;
  const withoutFile = hasUnknownRules || hasGrants ? NO_PERMISSIONS : ALL_PERMISSIONS;
  const ofFile = acl && (hasEntries(acl) ? acl.text : NO_PERMISSIONS);
  return {
    ...(lines.length > 0 && { passwords: lines.join("\n") }),
    acl: ofFile ?? withoutFile,
    anonymous: isAnonymous,
  };
}

/** A new cluster. */
const NEW_CLUSTER: DenyTarget = { admins: new Set(), denials: [], sharedGrants: [] };

/** Translates the files as a node would.   */
export function translated(files: MosquittoFiles, users: Iterable<string>, deny: DenyTarget): Imported {
  return importOfMosquitto(files, { hasGrants: true, users, deny, entriesMax: Number.POSITIVE_INFINITY });
}

/**
 * Validates mosquitto's password and ACL files, and returns the users and permissions that importing them
 * into an empty cluster would create. Returns `undefined` if the node needs no users, or if a file is
 * malformed. A malformed file also adds an error to the import report.
 */
export function checkRules(auth: AuthPlan): Imported | undefined {
  const { passwords, acl } = auth;
  const isValid = (file: RulesFile): boolean => {
    try {
      if (hasEntries(file))
        translated(file === acl ? { acl: file.text } : { passwords: file.text }, [], NEW_CLUSTER);
      return true;
    } catch (error) {
      if (!(error instanceof JangadaError)) throw error;
      file.line.verdicts.length = 0;
      file.line.addVerdict("failed", `${file.path}: ${error.message.replace("nothing was imported: ", "")}`);
      return false;
    }
  };
  const files = acl === undefined ? passwords : [...passwords, acl];
  if (auth.isOpen || files.map(isValid).includes(false)) return undefined;
  return translated(filesOf(auth, [...passwordLines(auth).values()], false), [], NEW_CLUSTER);
}
