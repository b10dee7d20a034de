/**
 * Parses and validates the host, user and group names for certificates, and converts user names to file
 * names.
 */
import type { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { domainToASCII } from "node:url";
import { isGroupName, isUserName } from "../../base/access/check.ts";
import { BUILT_IN_GROUPS } from "../../base/access/model.ts";
import { ConfigError } from "../../base/errors.ts";
import { groupOf, splitCommaList } from "../access/names.ts";
import { oneLine } from "../base/output.ts";

/** The maximum number of characters in a certificate's CN or O attribute (RFC 5280, A.1). */
const FIELD_LENGTH_MAX = 64;
/**
 * Matches a DNS name within the length limits of RFC 1035, 2.3.4. Underscores are allowed because container
 * names use them.
 */
const DNS_NAME = /^(?=.{1,253}$)(\*\.)?[\w-]{1,63}(\.[\w-]{1,63})*$/;

const quoted = (text: string): string => oneLine(JSON.stringify(text));

/**
 * Parses the value of `--names` into IP addresses and lower-case ASCII DNS names. Throws `ConfigError` if a
 * name is invalid.
 */
export function serverNames(list: string): readonly string[] {
  const names = list.split(/[\s,]+/).flatMap((typed) => (typed === "" ? [] : serverName(typed)));
  if (names.length === 0) throw new ConfigError("flag --names: needs at least one name");
  return [...new Set(names)];
}

function serverName(typed: string): string {
  const refusal = (why: string): ConfigError => new ConfigError(`flag --names: ${quoted(typed)} ${why}`);
  const bare = typed.replace(/^\[(.*)\]$/, "$1");
  if (bare === "0.0.0.0" || bare === "::")
    throw refusal("is an address to listen on; give the names and addresses that clients connect to");
  if (isIP(bare) === 4) return bare;
  if (isIP(bare) === 6) return new URL(`http://[${bare.replace(/%.*/, "")}]`).hostname.slice(1, -1);
  const name = /[/\\?#%]/.test(typed) ? "" : domainToASCII(typed).replace(/\.$/, "");
  if (/^\*(\.[^.]*)?$|.\*|\*[^.]/.test(name))
    throw refusal("is a wildcard that clients refuse; it needs the form *.example.org");
  // Also reject a name that became an IP address: `domainToASCII` converts "10.1" to 10.0.0.1.
  if (!DNS_NAME.test(name) || isIP(name))
    throw refusal("is not a host name or an IP address; leave out the scheme, the port and the path");
  return name;
}

/** Returns the DNS names and IP addresses in a certificate's subjectAltName extension. */
export function namesIn({ subjectAltName = "" }: X509Certificate): readonly string[] {
  return subjectAltName.split(", ").flatMap((entry) => {
    const name = /^(?:DNS|IP Address):(.*)/.exec(entry)?.[1] ?? "";
    return isIP(name) === 6 ? new URL(`http://[${name}]`).hostname.slice(1, -1) : name || [];
  });
}

/** Throws `ConfigError` unless `name` is a valid user name that fits in a certificate's common name. */
export function checkUser(name: string): void {
  if (!isUserName(name) || [...name].length > FIELD_LENGTH_MAX)
    throw new ConfigError(
      `${quoted(name)} cannot be a certificate's user: it needs 1 to ${FIELD_LENGTH_MAX} printable characters and no leading @`,
    );
}

/**
 * Parses the value of `--groups` into group names without the leading `@`. Throws `ConfigError` for an
 * invalid or built-in group.
 */
export function clientGroups(list: string): readonly string[] {
  return [...new Set(splitCommaList(list).map(groupOf))].map((group) => {
    if (BUILT_IN_GROUPS.includes(group))
      throw new ConfigError(`flag --groups: a certificate cannot confer ${group}; name a group of your own`);
    const name = group.slice(1);
    if (!isGroupName(group) || name.startsWith("@") || [...name].length > FIELD_LENGTH_MAX)
      throw new ConfigError(
        `flag --groups: ${quoted(group)} needs 1 to ${FIELD_LENGTH_MAX} characters after one @`,
      );
    return name;
  });
}

/**
 * Converts a user name to a file name by percent-encoding characters that may be special to a file system or
 * a shell.
 */
export function fileNameOf(user: string): string {
  return user.replace(/^[.-]|[^\p{L}\p{M}\p{N}_.@-]/gu, (sign) =>
    Buffer.from(sign).toString("hex").toUpperCase().replace(/../g, "%$&"),
  );
}
