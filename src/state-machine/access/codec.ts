/**
 * The binary encoding of changes to users and permissions, and of client identities. It is used in commands
 * (since version 5) and in the saved state. Each row lists the fields of one item in order. `[x]` is
 * optional, and `count x...` is a list preceded by its length.
 *
 *     change-access        count change...
 *     log-out              user cookie expiresAtMs
 *     add-user, set-user   flags name [password] [count group...]
 *     grant, revoke        to right filter
 *     set-limits           to connections subscriptions publishesPerSecond bytesPerSecond
 *     set-issuer           name settings
 *     use-login-service    nothing
 *     the others           name, or key
 *     login                proof user issuer revision count group... [count read... count write...]
 *     actor                revision kind [login [cookie]]
 *
 * - The first two rows are commands. The next six are the kinds of `change`, each of which starts with the
 *   index of its operation in `OPS`. `to` is a user or group, and `right` is the index of a permission in
 *   `PERMISSIONS`.
 * - `login` is a client's identity, and `proof` is its authentication method. The read and write filters are
 *   present only if a login service issued the identity (since version 7), or if it comes from a token that
 *   carries grants, which has its own `proof` (since version 10).
 * - `actor` is the client on whose behalf a command was submitted.
 */
import {
  type AccessChange,
  AUTHENTICATION_METHODS,
  type Identity,
  LIMIT_NAMES,
  NO_GRANTS,
  NO_LIMITS,
  PERMISSIONS,
  type User,
} from "../../base/access/model.js";
import type { ByteReader } from "../../base/codec/byte-reader.js";
import type { ByteWriter } from "../../base/codec/byte-writer.js";
import type { CommandCodec } from "../../base/codec/command-codec.js";
import {
  ACCESS_SINCE,
  LOGIN_SERVICES_SINCE,
  REVOCATIONS_SINCE,
  TOKEN_GRANTS_SINCE,
} from "../cluster-version.js";
import type { ChangeAccessCommand, CommandActor, LogOutCommand } from "./commands.js";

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

/** The values of an identity's `proof`: the authentication methods, and then a token that carries grants. */
const PROOFS = [...AUTHENTICATION_METHODS, "token-with-grants"] as const;

type Proof = (typeof PROOFS)[number];

function proofOf({ by, grants }: Identity): Proof {
  return by === "token" && grants !== undefined ? "token-with-grants" : by;
}

function hasGrants(proof: Proof): boolean {
  return proof === "service" || proof === "token-with-grants";
}

export function writeIdentity(writer: ByteWriter, identity: Identity): void {
  const { user, issuer, revision, groups, grants = NO_GRANTS } = identity;
  const proof = proofOf(identity);
  writer.byte(PROOFS.indexOf(proof));
  writer.text(user);
  writer.text(issuer);
  writer.varint(revision);
  writer.texts(groups);
  if (hasGrants(proof)) for (const filters of [grants.read, grants.write]) writer.texts(filters);
}

export function readIdentity(reader: ByteReader): Identity {
  const proof = reader.oneOf(PROOFS);
  const identity: Identity = {
    by: proof === "token-with-grants" ? "token" : proof,
    user: reader.sharedText(),
    issuer: reader.sharedText(),
    revision: reader.varint(),
    groups: reader.texts(),
    expiresAtMs: 0,
  };
  return hasGrants(proof)
    ? { ...identity, grants: { read: reader.texts(), write: reader.texts() } }
    : identity;
}

/** Returns the lowest cluster version at which every node can decode an identity. */
export function sinceOfIdentity(identity: Identity): number {
  const proof = proofOf(identity);
  if (proof === "token-with-grants") return TOKEN_GRANTS_SINCE;
  return proof === "service" ? LOGIN_SERVICES_SINCE : ACCESS_SINCE;
}

/**
 * Returns the lowest cluster version at which every node can decode `CommandActor`, the description of a
 * command's sender.
 */
export function sinceOfActor({ identity }: CommandActor): number {
  return identity === null ? REVOCATIONS_SINCE : Math.max(REVOCATIONS_SINCE, sinceOfIdentity(identity));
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
