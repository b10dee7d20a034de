/**
 * The format of node.json, which holds the node id, a random id of the data directory, and a count of the
 * node's startups. Parsing either returns a complete identity or throws.
 */
import { crc32 } from "node:zlib";
import { isCount, objectFields } from "../../../cluster/log/snapshot-meta.ts";
import { FatalError } from "../../base/errors.ts";
import { type JoinTicket, retentionSettingsShape } from "../cluster-control.ts";

/** The format version of node.json. Version 2 added `tag`, `incarnation` and `ticket`. */
export const IDENTITY_VERSION = 2;

export interface NodeIdentity {
  readonly version: number;
  readonly nodeId: string;
  /**
   * The random identifier of the data directory. It is "" in format 1, which had none; `openDataDirectory`
   * then generates one.
   */
  readonly tag: string;
  readonly incarnation: number;
  /**
   * The cluster id and member list that this node received when it joined the cluster, if it did. The list
   * may be outdated, so the membership in the Raft log takes precedence.
   */
  readonly ticket: JoinTicket | null;
  /**
   * Whether Raft has run in this directory. The node may then have voted, so it must never start without its
   * log.
   */
  readonly hasRun: boolean;
  /**
   * The inode number and birth time of node.json, or "" if unknown. A mismatch shows that the directory was
   * copied.
   */
  readonly place: string;
  /**
   * Whether the data directory was copied or reverted, and so may be out of date. It stays set until startup
   * has dealt with that (copied-directory.ts).
   */
  readonly isCopy: boolean;
  /**
   * Whether the last release that ran here maintains file-ids.json (log-file-ids.ts). Releases up to 1.2 drop
   * this field when they start.
   */
  readonly hasFileIds: boolean;
}

/** Returns the initial contents of node.json for a new data directory. */
export function newIdentity(nodeId: string): NodeIdentity {
  return {
    version: IDENTITY_VERSION,
    nodeId,
    tag: "",
    incarnation: 0,
    ticket: null,
    hasRun: false,
    place: "",
    isCopy: false,
    hasFileIds: false,
  };
}

/** Serializes the identity as JSON, with a `check` field that holds a checksum of all other fields. */
export function encodeIdentity(identity: NodeIdentity): string {
  return `${JSON.stringify({ ...identity, check: crc32(JSON.stringify(identity)) })}\n`;
}

/**
 * Parses and validates node.json. Throws `FatalError` `store_corrupt`, or `data_version` if the file has a
 * newer format.
 */
export function parseIdentity(path: string, text: string): NodeIdentity {
  const { check, ...fields } = objectFields(jsonOf(path, text));
  // Verify the checksum first, because a flipped bit could look like a newer format, another node or another
  // directory. Earlier releases wrote no checksum.
  if (check !== undefined && check !== crc32(JSON.stringify(fields))) throw damaged(path);
  const { version, nodeId, tag, incarnation, ticket = null, hasRun = false } = fields;
  const { place = "", isCopy = false, hasFileIds } = fields;
  if (!isCount(version) || version === 0 || typeof nodeId !== "string") throw damaged(path);
  if (version > IDENTITY_VERSION) {
    throw new FatalError(
      "data_version",
      `${path} is of format ${version}; this release knows ${IDENTITY_VERSION}: use a newer one`,
    );
  }
  if (version === 1) return { ...newIdentity(nodeId), version };
  // `incarnation` is incremented at each startup, so reject a value that is too large to increment.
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
    hasFileIds: hasFileIds === true,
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
  const { clusterId, members, retention } = objectFields(value);
  const settings = retentionSettingsShape.optional().safeParse(retention);
  if (typeof clusterId !== "string" || !Array.isArray(members) || !settings.success) throw damaged(path);
  return {
    clusterId,
    members: members.map((member) => {
      const { id, peer, role } = objectFields(member);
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
