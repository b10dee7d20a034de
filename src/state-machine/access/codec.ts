/**
 * The binary encoding of changes to users and permissions, and of client identities. It is used in commands
 * (since version 5) and in the saved state. Each row lists the fields of one item in order. `[x]` is
 * optional, and `count x...` is a list preceded by its length.
 *
 *     change-access        count change...
 *     log-out              user cookie expiresAtMs
 *     revoke-tokens        issuer by key name revokedAtMs untilMs
 *     restore-tokens       issuer by key
 *     revoke-certificates  count (issuer serial)...
 *     observe-token        issuer kind leadMs
 *     add-user, set-user   flags name [password] [count group...]
 *     grant, revoke        to right filter   (also deny and undeny)
 *     set-limits           to connections subscriptions publishesPerSecond bytesPerSecond
 *     set-issuer           name settings
 *     use-login-service    nothing
 *     the others           name, or key
 *     login                proof [jti iat] user issuer revision count group... [count read... count write...]
 *                          [count (issuer serial)...]
 *     actor                revision kind [login [cookie]]
 *
 * - The first six rows are commands. The next six are the kinds of `change`, each of which starts with the
 *   index of its operation in `OPS`. `to` is a user or group, and `right` is the index of a permission in
 *   `PERMISSIONS`.
 * - `login` is a client's identity, and `proof` is its authentication method. The read and write filters are
 *   present only if a login service issued the identity (since version 7), or if it comes from a token that
 *   carries grants, which has its own `proof` (since version 10). Two more values of `proof` mark a token that
 *   has `jti` and `iat` (since version 11). Another marks a client certificate with the issuers and serial
 *   numbers of its chain (since version 12).
 * - `actor` is the client on whose behalf a command was submitted.
 */
import {
  type AccessChange,
  AUTHENTICATION_METHODS,
  type CertificateId,
  type Identity,
  LIMIT_NAMES,
  NO_GRANTS,
  NO_LIMITS,
  PERMISSIONS,
  type User,
} from "../../base/access/model.ts";
import { REVOCATION_KINDS, type Revocation, type RevocationTarget } from "../../base/access/revocations.ts";
import { OBSERVATION_KINDS, type Observation } from "../../base/access/token-observations.ts";
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import { BASE_FORMAT_VERSION } from "../cluster-version.ts";
import { REVOKED_CERTIFICATES_SINCE } from "../replay-rules.ts";
import type {
  ChangeAccessCommand,
  CommandActor,
  LogOutCommand,
  ObserveTokenCommand,
  RestoreTokensCommand,
  RevokeCertificatesCommand,
  RevokeTokensCommand,
} from "./commands.ts";

const OPS = [
  "add-user",
  "set-user",
  "remove-user",
  "grant",
  "revoke",
  "set-limits",
  "set-issuer",
  "remove-issuer",
  "set-key",
  "use-login-service",
  "deny",
  "undeny",
] as const;

const HAS_PASSWORD = 1;
const HAS_GROUPS = 2;
const BLOCKS = 4;
const UNBLOCKS = 8;

type UserFields = Pick<User, "name"> & Partial<User>;

export const CHANGE_ACCESS_CODEC: CommandCodec<ChangeAccessCommand> = {
  code: [0x08],
  write: (writer, { changes }) => writeChanges(writer, changes),
  read: (reader) => ({ kind: "change-access", changes: readChanges(reader) }),
};

export const LOG_OUT_CODEC: CommandCodec<LogOutCommand> = {
  code: [0x10],
  write(writer, { user, cookie, expiresAtMs }) {
    writer.text(user);
    writer.text(cookie);
    writer.varint(expiresAtMs);
  },
  read: (reader) => ({
    kind: "log-out",
    user: reader.text(),
    cookie: reader.text(),
    expiresAtMs: reader.varint(),
  }),
};

export const REVOKE_TOKENS_CODEC: CommandCodec<RevokeTokensCommand> = {
  code: [0x98, 1],
  write: (writer, { revocation }) => writeRevocation(writer, revocation),
  read: (reader) => ({ kind: "revoke-tokens", revocation: readRevocation(reader) }),
};

export const RESTORE_TOKENS_CODEC: CommandCodec<RestoreTokensCommand> = {
  code: [0x98, 2],
  write: writeTarget,
  read: (reader) => ({ kind: "restore-tokens", ...readTarget(reader) }),
};

export const REVOKE_CERTIFICATES_CODEC: CommandCodec<RevokeCertificatesCommand> = {
  code: [0x98, 3],
  write: (writer, { certificates }) => writeCertificates(writer, certificates),
  read: (reader) => ({ kind: "revoke-certificates", certificates: readCertificates(reader) }),
};

export const OBSERVE_TOKEN_CODEC: CommandCodec<ObserveTokenCommand> = {
  code: [0x98, 4],
  write(writer, { issuer, observation }) {
    writer.text(issuer);
    writeObservation(writer, observation);
  },
  read: (reader) => ({ kind: "observe-token", issuer: reader.text(), observation: readObservation(reader) }),
};

function writeCertificates(writer: ByteWriter, certificates: readonly CertificateId[]): void {
  writer.varint(certificates.length);
  for (const { issuer, serial } of certificates) {
    writer.text(issuer);
    writer.text(serial);
  }
}

function readCertificates(reader: ByteReader): CertificateId[] {
  return reader.list(() => ({ issuer: reader.sharedText(), serial: reader.text() }));
}

export function writeObservation(writer: ByteWriter, { kind, leadMs }: Observation): void {
  writer.byte(OBSERVATION_KINDS.indexOf(kind));
  writer.varint(leadMs);
}

export function readObservation(reader: ByteReader): Observation {
  return { kind: reader.oneOf(OBSERVATION_KINDS), leadMs: reader.varint() };
}

function writeTarget(writer: ByteWriter, { issuer, by, key }: RevocationTarget): void {
  writer.text(issuer);
  writer.byte(REVOCATION_KINDS.indexOf(by));
  writer.text(key);
}

function readTarget(reader: ByteReader): RevocationTarget {
  return { issuer: reader.sharedText(), by: reader.oneOf(REVOCATION_KINDS), key: reader.text() };
}

export function writeRevocation(writer: ByteWriter, revocation: Revocation): void {
  writeTarget(writer, revocation);
  writer.text(revocation.name);
  writer.varint(revocation.revokedAtMs);
  writer.varint(revocation.untilMs);
}

export function readRevocation(reader: ByteReader): Revocation {
  const { issuer, by, key } = readTarget(reader);
  return { issuer, by, key, name: reader.text(), revokedAtMs: reader.varint(), untilMs: reader.varint() };
}

export function writeChanges(writer: ByteWriter, changes: readonly AccessChange[]): void {
  writer.varint(changes.length);
  for (const change of changes) writeChange(writer, change);
}

export function readChanges(reader: ByteReader): AccessChange[] {
  return reader.list(readChange);
}

function writeChange(writer: ByteWriter, change: AccessChange): void {
  writer.byte(OPS.indexOf(change.op));
  switch (change.op) {
    case "add-user":
    case "set-user":
      writeUser(writer, change);
      break;
    case "grant":
    case "revoke":
    case "deny":
    case "undeny":
      writer.text(change.to);
      writer.byte(PERMISSIONS.indexOf(change.right));
      writer.text(change.filter);
      break;
    case "set-limits":
      writer.text(change.to);
      for (const name of LIMIT_NAMES) writer.varint(change.limits[name]);
      break;
    case "set-issuer":
      writer.text(change.name);
      writer.text(change.settings);
      break;
    case "use-login-service":
      break;
    default:
      writer.text(change.op === "set-key" ? change.key : change.name);
  }
}

function readChange(reader: ByteReader): AccessChange {
  const op = reader.oneOf(OPS);
  switch (op) {
    case "add-user":
      return { op, password: "", groups: [], blocked: false, ...readUser(reader) };
    case "set-user":
      return { op, ...readUser(reader) };
    case "grant":
    case "revoke":
    case "deny":
    case "undeny":
      return { op, to: reader.sharedText(), right: reader.oneOf(PERMISSIONS), filter: reader.sharedText() };
    case "set-limits": {
      const to = reader.text();
      const limits = { ...NO_LIMITS };
      for (const name of LIMIT_NAMES) limits[name] = reader.varint();
      return { op, to, limits };
    }
    case "set-issuer":
      return { op, name: reader.text(), settings: reader.text() };
    case "set-key":
      return { op, key: reader.text() };
    case "use-login-service":
      return { op };
    default:
      return { op, name: reader.text() };
  }
}

function writeUser(writer: ByteWriter, { name, password, groups, blocked }: UserFields): void {
  let flags = (password === undefined ? 0 : HAS_PASSWORD) | (groups === undefined ? 0 : HAS_GROUPS);
  if (blocked !== undefined) flags |= blocked ? BLOCKS : UNBLOCKS;
  writer.byte(flags);
  writer.text(name);
  if (password !== undefined) writer.text(password);
  if (groups !== undefined) writer.texts(groups);
}

function readUser(reader: ByteReader): UserFields {
  const flags = reader.byte();
  if (flags >= (BLOCKS | UNBLOCKS)) throw reader.malformed("unknown flag");
  return {
    name: reader.text(),
    ...((flags & HAS_PASSWORD) !== 0 && { password: reader.text() }),
    ...((flags & HAS_GROUPS) !== 0 && { groups: reader.texts() }),
    ...(flags >= BLOCKS && { blocked: (flags & BLOCKS) !== 0 }),
  };
}

/**
 * The values of an identity's `proof`: the authentication methods, and then the tokens that carry grants, that
 * are identified by an id or a time, or both. The last is a certificate with its serial number.
 */
const PROOFS = [
  ...AUTHENTICATION_METHODS,
  "token-with-grants",
  "identified-token",
  "identified-token-with-grants",
  "certificate-chain",
] as const;

type Proof = (typeof PROOFS)[number];

function proofOf({ by, grants, token, certificates }: Identity): Proof {
  if (by === "certificate" && certificates !== undefined) return "certificate-chain";
  if (by !== "token") return by;
  if (token?.iat || token?.jti)
    return grants === undefined ? "identified-token" : "identified-token-with-grants";
  return grants === undefined ? by : "token-with-grants";
}

function hasGrants(proof: Proof): boolean {
  return proof === "service" || proof === "token-with-grants" || proof === "identified-token-with-grants";
}

function isIdentified(proof: Proof): proof is Extract<Proof, `identified-${string}`> {
  return proof === "identified-token" || proof === "identified-token-with-grants";
}

export function writeIdentity(writer: ByteWriter, identity: Identity): void {
  const { user, issuer, revision, groups, grants = NO_GRANTS, token, certificates } = identity;
  const proof = proofOf(identity);
  writer.byte(PROOFS.indexOf(proof));
  if (token !== undefined && isIdentified(proof)) {
    writer.text(token.jti);
    writer.varint(token.iat);
  }
  writer.text(user);
  writer.text(issuer);
  writer.varint(revision);
  writer.texts(groups);
  if (hasGrants(proof)) for (const filters of [grants.read, grants.write]) writer.texts(filters);
  if (certificates !== undefined && proof === "certificate-chain") writeCertificates(writer, certificates);
}

function methodOf(proof: Proof): Identity["by"] {
  if (proof === "certificate-chain") return "certificate";
  return proof === "token-with-grants" || isIdentified(proof) ? "token" : proof;
}

export function readIdentity(reader: ByteReader): Identity {
  const proof = reader.oneOf(PROOFS);
  const token = isIdentified(proof) ? { jti: reader.text(), iat: reader.varint() } : undefined;
  const identity: { -readonly [Field in keyof Identity]: Identity[Field] } = {
    by: methodOf(proof),
    user: reader.sharedText(),
    issuer: reader.sharedText(),
    revision: reader.varint(),
    groups: reader.texts(),
    expiresAtMs: 0,
  };
  if (token !== undefined) identity.token = token;
  if (hasGrants(proof)) identity.grants = { read: reader.texts(), write: reader.texts() };
  if (proof === "certificate-chain") identity.certificates = readCertificates(reader);
  return identity;
}

/** Reads only the `TokenFacts.jti` of an encoded identity. Returns "" if it has none. */
export function readTokenId(reader: ByteReader): string {
  return isIdentified(reader.oneOf(PROOFS)) ? reader.text() : "";
}

/** Returns the lowest cluster version at which every node can decode an identity. */
export function sinceOfIdentity(identity: Identity | null | undefined): number {
  return identity && proofOf(identity) === "certificate-chain"
    ? REVOKED_CERTIFICATES_SINCE
    : BASE_FORMAT_VERSION;
}

const ACTOR_KINDS = ["session", "login", "cookie"] as const;

export function writeActor(writer: ByteWriter, { revision, identity }: CommandActor): void {
  writer.varint(revision);
  writer.byte(
    ACTOR_KINDS.indexOf(identity === null ? "session" : identity.cookie === undefined ? "login" : "cookie"),
  );
  if (identity !== null) writeIdentity(writer, identity);
  if (identity?.cookie !== undefined) writer.text(identity.cookie);
}

export function readActor(reader: ByteReader): CommandActor {
  const revision = reader.varint();
  const kind = reader.oneOf(ACTOR_KINDS);
  if (kind === "session") return { revision, identity: null };
  const identity = readIdentity(reader);
  return { revision, identity: kind === "cookie" ? { ...identity, cookie: reader.text() } : identity };
}
