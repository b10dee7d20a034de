/**
 * Builds the body of `POST /access/import` from mosquitto's password and ACL files, and previews the
 * resulting users and grants.
 */
import { JangadaError } from "../../../base/errors.js";
import {
  type Imported,
  importOfMosquitto,
  type MosquittoFiles,
} from "../../../services/security/mosquitto-files.js";
import type { AuthPlan, RulesFile } from "./auth.js";

/**
 * The name of the administrator that the mosquitto import creates if there are no other users. Nobody can use
 * this account until it gets a password, because a client certificate never gives administrator permissions.
 */
export const ADMINISTRATOR = "jangada-admin";

/**
 * An ACL that grants nothing. It is needed because the node rejects an empty ACL, and grants everything if
 * the ACL is omitted.
 */
const NO_PERMISSIONS = `user ${ADMINISTRATOR}\n`;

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
 * An ACL that allows everything, as mosquitto does without an ACL file. Its patterns also cover clients with
 * certificates, which no password file lists.
 */
const ALL_PERMISSIONS = "pattern readwrite #\npattern read $SYS/#\n";

/**
 * Builds the body of `POST /access/import` from the `lines` of mosquitto's password files and from its ACL
 * file. Without an ACL file, the users normally get all permissions, as in mosquitto. They get none if the
 * cluster already has access rules (`hasGrants`), or if a mosquitto plugin enforced permissions.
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

export function translated(files: MosquittoFiles, users: Iterable<string>): Imported {
  return importOfMosquitto(files, { hasGrants: true, users, entriesMax: Number.POSITIVE_INFINITY });
}

/**
 * Validates the password and ACL files, and returns the users and grants that an empty cluster would get. For
 * a malformed file, marks the line that names it as failed and returns `undefined`.
 */
export function checkRules(auth: AuthPlan): Imported | undefined {
  const { passwords, acl } = auth;
  const isValid = (file: RulesFile): boolean => {
    try {
      if (hasEntries(file)) translated(file === acl ? { acl: file.text } : { passwords: file.text }, []);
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
  return translated(filesOf(auth, [...passwordLines(auth).values()], false), []);
}
