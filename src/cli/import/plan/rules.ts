/** The password files and the ACL file as the body of `POST /access/import`, and what the node will make of it. */
import { JangadaError } from "../../../base/errors.js";
import {
  type Imported,
  importOfMosquitto,
  type MosquittoFiles,
} from "../../../services/security/mosquitto-files.js";
import type { Logins, RulesFile } from "./logins.js";

/** Has no password and no certificate can confer `@admins`, so it gives no way in until a password is set. */
export const ADMINISTRATOR = "jangada-admin";

/** The node refuses an empty ACL, and without one it grants everything. This one grants nothing. */
const NO_RIGHTS = `user ${ADMINISTRATOR}\n`;

const isEntry = (line: string): boolean => /^\s*[^#\s]/.test(line);
const hasEntries = ({ text }: RulesFile): boolean => text.split("\n").some(isEntry);

/** The line of each user. Of two files with one name, the first counts. */
export function passwordLines({ passwords }: Logins): ReadonlyMap<string, string> {
  const lines = new Map<string, string>();
  for (const { text, line: source } of passwords) {
    for (const line of text.split("\n").filter(isEntry)) {
      const name = line.slice(0, line.indexOf(":")).trim();
      if (!lines.has(name)) lines.set(name, line);
      else if (lines.get(name) !== line)
        source.say(
          "differs",
          `${JSON.stringify(name)} is in an earlier password file too, whose password counts; jangada user passwd sets another`,
        );
    }
  }
  return lines;
}

/** mosquitto's lack of an ACL, written out: it holds for the clients of certificates too, which no password file lists. */
const ALL_RIGHTS = "pattern readwrite #\npattern read $SYS/#\n";

/** `hasGrants`: the cluster has rules of its own, which the lack of an ACL must not undo. */
export function filesOf(logins: Logins, lines: readonly string[], hasGrants: boolean): MosquittoFiles {
  const { acl, hasUnknownRules, isAnonymous } = logins;
  const withoutFile = hasUnknownRules || hasGrants ? NO_RIGHTS : ALL_RIGHTS;
  const ofFile = acl && (hasEntries(acl) ? acl.text : NO_RIGHTS);
  return {
    ...(lines.length > 0 && { passwords: lines.join("\n") }),
    acl: ofFile ?? withoutFile,
    anonymous: isAnonymous,
  };
}

export function translated(files: MosquittoFiles, users: Iterable<string>): Imported {
  return importOfMosquitto(files, { hasGrants: true, users, entriesMax: Number.POSITIVE_INFINITY });
}

/** What an empty cluster would get. A malformed file fails the line that names it. */
export function checkRules(logins: Logins): Imported | undefined {
  const { passwords, acl } = logins;
  const isSound = (file: RulesFile): boolean => {
    try {
      if (hasEntries(file)) translated(file === acl ? { acl: file.text } : { passwords: file.text }, []);
      return true;
    } catch (error) {
      if (!(error instanceof JangadaError)) throw error;
      file.line.verdicts.length = 0;
      file.line.say("failed", `${file.path}: ${error.message.replace("nothing was imported: ", "")}`);
      return false;
    }
  };
  const files = acl === undefined ? passwords : [...passwords, acl];
  if (logins.isOpen || files.map(isSound).includes(false)) return undefined;
  return translated(filesOf(logins, [...passwordLines(logins).values()], false), []);
}
