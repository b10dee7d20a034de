/** Applies the commands that revoke and restore tokens and certificates, and ends the revocations whose time is over. */

import { isName, isUserName } from "../../../base/access/check.ts";
import type { CertificateId, Identity } from "../../../base/access/model.ts";
import {
  ANY_CA,
  isTargetOf,
  type Revocation,
  SEVERAL_CERTIFICATES,
  targetOfCertificate,
} from "../../../base/access/revocations.ts";
import { limits } from "../../../base/limits/limits.ts";
import { utf8Bytes } from "../../../base/topic-names/topic-name.ts";
import { BASE_FORMAT_VERSION } from "../../cluster-version.ts";
import { identityIn } from "../../delays/delay-records.ts";
import { type CommandResult, DONE, type EffectList, UPGRADE_PENDING } from "../../effects.ts";
import { REVOKED_CERTIFICATES_SINCE } from "../../replay-rules.ts";
import { discardWill, displace, loseConnections } from "../../sessions/rules/session-lifecycle.ts";
import type { State } from "../../state.ts";
import type { RestoreTokensCommand, RevokeCertificatesCommand, RevokeTokensCommand } from "../commands.ts";

/** A revocation for more than 3,000 years never ends, which keeps its time within what a record can hold. */
const DURATION_MS_MAX = 1e14;

/** Matches a serial number as in `CertificateId`. RFC 5280 allows 20 bytes, and some CAs exceed that. */
const SERIAL = /^(?:[0-9A-F]{2}){1,64}$/;

export function applyRevokeTokens(
  state: State,
  { revocation }: RevokeTokensCommand,
  effects: EffectList,
): CommandResult {
  const { access } = state;
  const detail = problemOf(revocation);
  if (detail !== null) return { kind: "failed", code: "invalid_request", detail };
  if (access.revocations.size >= limits.revocationsMax && access.revocations.get(revocation) === undefined)
    return { kind: "failed", code: "revocations_full" };
  state.revocationRecords.add(revocation, dueMsOf(state, revocation));
  access.advanceRevocations(revocation);
  state.accessRecords.touchRevision();
  endClients(state, (identity) => isTargetOf(revocation, identity) && access.isRevoked(identity), effects);
  return DONE;
}

/** Revokes certificates permanently. Those that are revoked already are skipped, so a CRL can be sent again. */
export function applyRevokeCertificates(
  state: State,
  { certificates }: RevokeCertificatesCommand,
  effects: EffectList,
): CommandResult {
  const { access } = state;
  if (state.clusterVersion < REVOKED_CERTIFICATES_SINCE) return UPGRADE_PENDING;
  if (!certificates.every(isCertificateId)) {
    const detail = `a CA's name has at most ${limits.accessNameBytesMax} bytes and no control characters, and a serial number at most 64 bytes`;
    return { kind: "failed", code: "invalid_request", detail };
  }
  const added = certificates
    .map(targetOfCertificate)
    .filter((target) => access.revocations.get(target) === undefined);
  if (added.length === 0) return DONE;
  if (access.revocations.size + added.length > limits.revocationsMax)
    return { kind: "failed", code: "revocations_full" };
  const revokedAtMs = Math.max(0, Math.floor(state.dateMs));
  for (const target of added)
    state.revocationRecords.add({ ...target, name: "", revokedAtMs, untilMs: 0 }, 0);
  access.advanceRevocations(added.length === 1 ? added[0] : SEVERAL_CERTIFICATES);
  state.accessRecords.touchRevision();
  endClients(state, (identity) => identity.by === "certificate" && access.isRevoked(identity), effects);
  return DONE;
}

function isCertificateId({ issuer, serial }: CertificateId): boolean {
  return (issuer === ANY_CA || isName(issuer)) && SERIAL.test(serial);
}

/**
 * Ends the connections, wills and presences of revoked credentials. A persistent session keeps its subscriptions
 * and its backlog, because its user may return with a new token or certificate.
 */
function endClients(state: State, isRevoked: (identity: Identity) => boolean, effects: EffectList): void {
  state.presences.revoke(isRevoked, state.timeMs);
  const revoked = [...state.sessions.all()].filter(({ identity }) => isRevoked(identity));
  const connected = revoked.filter(({ owner }) => owner !== null);
  for (const session of revoked) discardWill(state, session);
  for (const session of connected) displace(state, session, "revoked", effects);
  loseConnections(state, connected, effects);
}

function problemOf({ issuer, by, key, name }: Revocation): string | null {
  if (by === "serial") return "a token has no serial number";
  if (!isName(issuer)) return "the issuer's name is not valid";
  if (by === "user") return isUserName(key) && name === key ? null : "the user's name is not valid";
  return isName(key) && name !== "" && utf8Bytes(name) <= limits.tokenIdBytesMax
    ? null
    : `a token's id has 1 to ${limits.tokenIdBytesMax} bytes`;
}

/**
 * Returns the log time at which a revocation ends, or 0 for never. It is rounded up to a whole second, so that
 * `endRevocations` searches the delayed messages at most once a second.
 */
function dueMsOf({ timeMs, dateMs }: State, { untilMs }: Revocation): number {
  return untilMs === 0 || untilMs - dateMs > DURATION_MS_MAX
    ? 0
    : 1_000 * Math.ceil((timeMs + Math.max(1, untilMs - dateMs)) / 1_000);
}

export function sinceOfRestore({ by }: RestoreTokensCommand): number {
  return by === "serial" ? REVOKED_CERTIFICATES_SINCE : BASE_FORMAT_VERSION;
}

export function applyRestoreTokens(state: State, command: RestoreTokensCommand): CommandResult {
  if (command.by === "serial" && state.clusterVersion < REVOKED_CERTIFICATES_SINCE) return UPGRADE_PENDING;
  if (!state.revocationRecords.remove(command)) return { kind: "failed", code: "revocation_not_found" };
  state.access.advanceRevocations();
  state.accessRecords.touchRevision();
  return DONE;
}

/**
 * Removes the revocations whose time is over, with the delayed messages and schedules that they stopped. Those
 * outlive their token, and would otherwise run again.
 */
export function endRevocations(state: State): void {
  const ended = state.revocationRecords.takeDue(state.timeMs);
  if (ended.length === 0) return;
  dropStoppedDelays(state, ended);
  for (const revocation of ended) state.revocationRecords.remove(revocation);
  state.access.advanceRevocations();
  state.accessRecords.touchRevision();
}

/** Yields the publisher of each delayed publish that has a user. Log entries may be applied during the iteration. */
export function* delayedPublishers({ delays }: State): Iterable<Identity> {
  for (const waiting of delays.all()) if (waiting.user !== "") yield identityIn(waiting.body);
}

function dropStoppedDelays({ access, delays }: State, ended: readonly Revocation[]): void {
  const users = new Set(ended.flatMap(({ by, key }) => (by === "user" ? key : [])));
  const ids = new Set(ended.flatMap(({ by, key }) => (by === "id" && delays.hasFromToken(key) ? key : [])));
  if (users.size + ids.size === 0) return;
  const ending = new Set(ended);
  for (const waiting of delays.all()) {
    if (!users.has(waiting.user) && (ids.size === 0 || !ids.has(waiting.tokenId))) continue;
    if (!access.revocations.allOf(identityIn(waiting.body)).some((it) => ending.has(it))) continue;
    delays.tally.unauthorized += waiting.count;
    delays.remove(waiting);
  }
}
