/** Conditions and their versions, as HTTP and MQTT clients write them. */

import { invalid } from "../base/errors.js";
import type { Version, VersionCondition } from "../state-machine/command.js";

/** A proxy that compresses an answer marks its ETag: nginx with `W/`, Apache and Caddy with the coding. People leave out the quotes. */
const VERSION = /^(?:W\/)?("?)([1-9]\d{0,14})-0-([a-z0-9]{4})(?:-(?:gzip|br|zstd|deflate))?\1$/;

/** `null` for a text that is no version. One of another cluster is well formed, and matches nothing. */
export function versionIn(text: string): Version | null {
  const [, , digits, tag] = VERSION.exec(text.trim()) ?? [];
  return tag === undefined ? null : { position: Number(digits), tag };
}

/** `text` is `*` or a list of versions, and `field` its place as the client writes it. Throws `invalid_request`. */
export function conditionOf(
  topic: string,
  text: string,
  field: string,
  isNegated: boolean,
): VersionCondition {
  const versions = text.trim() === "*" ? null : text.split(",").map((one) => versionOf(one, field));
  return { topic, versions, isNegated };
}

/** Throws `invalid_request`. */
export function versionOf(text: string, field: string): Version {
  const version = versionIn(text);
  if (version !== null) return version;
  throw invalid(
    `${field} is not a version such as 17-0-k3x9: send the id of the retained message, or its ETag, as it came`,
  );
}

/** For a conditional write with an expiry and no payload. Without the expiry it may be a clearing, as released programs send it. */
export const EMPTY_LOCK =
  "an empty retained message clears the topic, so it can neither take a lock nor renew one: send a payload, such as the holder's name. To release a lock, give its version and no expiry";

export function asksForAbsence({ versions, isNegated }: VersionCondition): boolean {
  return versions === null && isNegated;
}

/** These two match a name in lower case, without its hyphens and underscores. */
const REHEARSAL =
  /^(?:dry(?:r.*)?|preview|simulate|pretend|rehearse|noop|whatif|peek|validate|(?:check|test|validate)only)$/;
const GUARD =
  /^(?:(?:only)?if(?:|(?:no|un)?m[ao].*|no[nt].*|ver.*|exist.*|absent|present|missing|new|unchanged|etag|rev.*)|unless.*|(?:pre)?conditions?|(?:expect(?:ed)?|prev(?:ious)?|last)(?:version|rev|revision|offset|seq|id|value|exist)|etag|cas|[nx]x|absent|createonly|(?:no)?overwrite|idempotencykey|before|after|since|until|(?:old|new)er(?:than)?|where|filter|prefix)$/;

const plain = (name: string): string => name.toLowerCase().replace(/[-_. ]/g, "");

export const isRehearsalName = (name: string): boolean => REHEARSAL.test(plain(name));

/** Properties of a client's own may have any name. One that begins like ours is meant for the node, in whatever spelling. */
export function ownNameOf(property: string): string | undefined {
  return /^jangada[-_.]?(.*)$/is.exec(property)?.[1];
}

/** Whether other systems use an option of this name to narrow, guard or rehearse a write. To ignore it would do more than was asked. */
export function isGuardName(name: string): boolean {
  return isRehearsalName(name) || GUARD.test(plain(name));
}
