/** The format of node.json: node id, directory tag and incarnation. Parsing gives a complete identity or throws. */
import { crc32 } from "node:zlib";
import { fieldsOf, isCount } from "../../cluster/log/snapshot-meta.js";
import { FatalError } from "../base/errors.js";
import { type JoinTicket, retentionSettingsShape } from "./cluster-control.js";

/** 2: tag, incarnation and ticket. */
export const IDENTITY_VERSION = 2;

export interface Identity {
  readonly version: number;
  readonly nodeId: string;
  /** "" in format 1, which had no tag; `openDataDirectory` then draws one. */
  readonly tag: string;
  readonly incarnation: number;
  /** The answer to this node's join request; the log supersedes it. */
  readonly ticket: JoinTicket | null;
  /** Raft ran here and may have voted, so it must never start without its log. */
  readonly hasRun: boolean;
  /** Inode number and birth time of node.json; a mismatch reveals a copy. "" if unknown. */
  readonly place: string;
  /** The directory is a copy, and `settleCopy` has not finished yet. */
  readonly isCopy: boolean;
}

/** The identity of a new directory. */
export function newIdentity(nodeId: string): Identity {
  return {
    version: IDENTITY_VERSION,
    nodeId,
    tag: "",
    incarnation: 0,
    ticket: null,
    hasRun: false,
    place: "",
    isCopy: false,
  };
}

/** Appends a checksum of all other fields. */
export function encodeIdentity(identity: Identity): string {
  return `${JSON.stringify({ ...identity, check: crc32(JSON.stringify(identity)) })}\n`;
}

/** Throws `FatalError` `store_corrupt`, or `data_version` for a file of a newer format. */
export function parseIdentity(path: string, text: string): Identity {
  const { check, ...fields } = fieldsOf(jsonOf(path, text));
  // Checked first: a flipped bit could pass for a newer format, another node or another directory. Earlier releases
  // wrote no checksum.
  if (check !== undefined && check !== crc32(JSON.stringify(fields))) throw damaged(path);
  const { version, nodeId, tag, incarnation, ticket = null, hasRun = false } = fields;
  const { place = "", isCopy = false } = fields;
  if (!isCount(version) || version === 0 || typeof nodeId !== "string") throw damaged(path);
  if (version > IDENTITY_VERSION) {
    throw new FatalError(
      "data_version",
      `${path} is of format ${version}; this release knows ${IDENTITY_VERSION}: use a newer one`,
    );
  }
  if (version === 1) return { ...newIdentity(nodeId), version };
  // The next start needs a higher one.
  const canGrow = isCount(incarnation) && isCount(incarnation + 1);
  if (typeof tag !== "string" || tag === "" || !canGrow || typeof hasRun !== "boolean") throw damaged(path);
  if (typeof place !== "string" || typeof isCopy !== "boolean") throw damaged(path);
  return {
    version,
    nodeId,
    tag,
    incarnation,
    ticket: ticket === null ? null : ticketOf(path, ticket),
    hasRun,
    place,
    isCopy,
  };
}

function jsonOf(path: string, text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw damaged(path);
  }
}

function ticketOf(path: string, value: unknown): JoinTicket {
  const { clusterId, members, retention } = fieldsOf(value);
  const settings = retentionSettingsShape.optional().safeParse(retention);
  if (typeof clusterId !== "string" || !Array.isArray(members) || !settings.success) throw damaged(path);
  return {
    clusterId,
    members: members.map((member) => {
      const { id, peer, role } = fieldsOf(member);
      if (typeof id !== "string" || typeof peer !== "string" || typeof role !== "string") throw damaged(path);
      return { id, peer, role };
    }),
    ...(settings.data && { retention: settings.data }),
  };
}

function damaged(path: string): FatalError {
  return new FatalError(
    "store_corrupt",
    `${path} is damaged; it should read {"version":${IDENTITY_VERSION},"nodeId":"...","tag":"...","incarnation":...}`,
  );
}
