/** Parses the versions and conditions of compare-and-swap writes, for both HTTP and MQTT. */

import { invalid } from "../base/errors.ts";
import type { RetainedVersion, VersionCondition } from "../state-machine/command.ts";

/**
 * Matches a retained message's version or ETag, with optional quotes. It tolerates the changes that
 * compressing proxies make to an ETag: nginx adds `W/`, and Apache and Caddy append the encoding.
 */
const VERSION = /^(?:W\/)?("?)([1-9]\d{0,14})-0-([a-z0-9]{4})(?:-(?:gzip|br|zstd|deflate))?\1$/;

/**
 * Parses the version of a retained message, such as `17-0-k3x9`, or returns `null` if it is malformed. It
 * does not check that the version comes from this cluster.
 */
export function versionIn(text: string): RetainedVersion | null {
  const [, , digits, tag] = VERSION.exec(text.trim()) ?? [];
  return tag === undefined ? null : { position: Number(digits), tag };
}

/**
 * Parses a write condition, which is `*` or a comma-separated list of versions. Throws `invalid_request`,
 * naming `field` in the message.
 */
export function parseVersionCondition(
  topic: string,
  text: string,
  field: string,
  isNegated: boolean,
): VersionCondition {
  const versions = text.trim() === "*" ? null : text.split(",").map((one) => parseMessageVersion(one, field));
  return { topic, versions, isNegated };
}

/** Parses a retained message's version. Throws `invalid_request`, naming `field`, if it is malformed. */
export function parseMessageVersion(text: string, field: string): RetainedVersion {
  const version = versionIn(text);
  if (version !== null) return version;
  throw invalid(
    `${field} is not a version such as 17-0-k3x9: send the id of the retained message, or its ETag, as it came`,
  );
}

/**
 * The error text for trying to take or renew a lock with an empty payload. A client takes a lock by writing a
 * retained message with a compare-and-swap condition and an expiry. Without the expiry, an empty payload is
 * allowed, because existing clients clear a topic that way.
 */
export const EMPTY_LOCK =
  "an empty retained message clears the topic, so it can neither take a lock nor renew one: send a payload, such as the holder's name. To release a lock, give its version and no expiry";

export function asksForAbsence({ versions, isNegated }: VersionCondition): boolean {
  return versions === null && isNegated;
}

/**
 * Matches option names that ask for a dry run. Lowercase the name and remove its separators first, so that
 * `Dry-Run` becomes `dryrun`.
 */
const DRY_RUN =
  /^(?:dry(?:r.*)?|preview|simulate|pretend|rehearse|noop|whatif|peek|validate|(?:check|test|validate)only)$/;
const GUARD =
  /^(?:(?:only)?if(?:|(?:no|un)?m[ao].*|no[nt].*|ver.*|exist.*|absent|present|missing|new|unchanged|etag|rev.*)|unless.*|(?:pre)?conditions?|(?:expect(?:ed)?|prev(?:ious)?|last)(?:version|rev|revision|offset|seq|id|value|exist)|etag|cas|[nx]x|absent|createonly|(?:no)?overwrite|idempotencykey|before|after|since|until|(?:old|new)er(?:than)?|where|filter|prefix)$/;

const plain = (name: string): string => name.toLowerCase().replace(/[-_. ]/g, "");

export const isDryRunName = (name: string): boolean => DRY_RUN.test(plain(name));

/**
 * Returns the rest of a user property's name if it starts with "jangada" in any letter case, which marks it
 * as intended for the node. Returns `undefined` for an application's own properties.
 */
export function ownNameOf(property: string): string | undefined {
  return /^jangada[-_.]?(.*)$/is.exec(property)?.[1];
}

/**
 * Returns whether an option name looks like a safeguard from another system, such as `if-absent`, `cas` or
 * `dry-run`. Unknown options like these must be rejected. Ignoring one would make a change that the client
 * meant to prevent.
 */
export function isGuardName(name: string): boolean {
  return isDryRunName(name) || GUARD.test(plain(name));
}
