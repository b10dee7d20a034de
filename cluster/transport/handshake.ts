/**
 * The handshake in which two nodes prove to each other that they know the cluster secret. The dialer is the
 * node that opened the connection, and the acceptor is the other. This module only builds and checks the
 * messages, and does no I/O.
 *
 *     dialer   -> HELLO      its protocol versions and identity, the identity that it expects to reach,
 *                            the kind of traffic that the connection will carry, and a nonce
 *     acceptor -> CHALLENGE  its versions, its identity, a nonce, and a MAC over everything so far
 *     dialer   -> PROOF      a MAC over everything so far
 *     acceptor -> VERDICT    a rejection code ("" to accept), a text, and a MAC that also covers the code
 *
 * Each MAC is an HMAC-SHA256 of the exact bytes of HELLO and CHALLENGE, keyed with the secret. The nonces
 * prevent replay. Each step also includes a different label in its MAC, so that an attacker cannot echo a
 * node's own MAC back to it.
 *
 * While the secret is rotated, each node computes its MACs with its own secret, and accepts MACs made with
 * either the old or the new one.
 *
 * Without a secret, the same steps run with an empty key. That only keeps nodes of different clusters from
 * connecting by mistake.
 *
 * Over TLS, each MAC also covers the channel binding (peer-tls.ts). CHALLENGE says whether the acceptor
 * supports TLS. An attacker cannot alter that to force plaintext, because the MAC would not match.
 *
 * If either node is empty (see `PeerIdentity.empty`), the handshake is only a probe: the nodes learn about
 * each other, and the connection then closes.
 */
import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import { isReplacementId, isSameOrReplacementId } from "../base/replacement-ids.ts";
import { isNodeId, type NodeId } from "../base/types.ts";
import { malformedFrame, PROTOCOL_VERSION, PROTOCOL_VERSION_OLDEST, parseFrameJson } from "./frame-codec.ts";
import type { CallParams, Lane } from "./transport.ts";

/**
 * The reason why a handshake was rejected. All codes except `peer_unauthorized` are revealed only to a peer
 * that knows the cluster secret.
 */
export type HandshakeRefusalCode =
  | "peer_unauthorized"
  | "peer_version"
  | "wrong_cluster"
  | "wrong_node_id"
  | "member_unknown"
  // Sent only to empty nodes and to duplicates.
  | "member_exists"
  | "member_removed"
  | "member_wiped";

/** A node's identity as it states it in a handshake. */
export interface PeerIdentity {
  readonly id: NodeId;
  /** The id of the node's cluster, or "" if it does not belong to one yet. */
  readonly clusterId: string;
  /** A random value that identifies the node's data directory, so that peers can detect a lost disk. */
  readonly tag: string;
  /** The `host:port` that peers dial. */
  readonly address: string;
  /**
   * Set while a node with `--auto-replace` has no data and runs no Raft. It is "wiped" once it knows that
   * it had data before.
   */
  readonly empty?: "new" | "wiped";
}

/** The identity of a node's process, which the transport needs in order to detect duplicates. */
export interface ProcessIdentity extends PeerIdentity {
  /**
   * Tells this process from others with a copy of its data directory. Ids sort by the time of startup. It is ""
   * for a process that is too old to be a peer (see `isTooOld`).
   */
  readonly processId: string;
}

/** One of the processes that claim to be a member. */
export type PeerProcess = Pick<ProcessIdentity, "address" | "processId">;

/** The rejection in a VERDICT. */
export interface Refusal {
  readonly code: HandshakeRefusalCode;
  readonly text: string;
  /** Set if the dialer is a duplicate of this process (duplicates.ts). */
  readonly other?: PeerProcess;
}

/** An authenticated node that has dialed this one, with the node id and directory tag that it expected. */
export interface InboundDial {
  readonly peer: PeerIdentity;
  readonly to: NodeId;
  readonly toTag: string;
}

/**
 * What a node learns by connecting to a peer while one of the two has an empty data directory. Such a
 * connection only identifies the nodes to each other, and carries no Raft messages.
 */
export interface ProbeResult {
  /** The id and the address that were dialed. */
  readonly to: NodeId;
  readonly address: string;
  /** The authenticated node that responded. */
  readonly peer: PeerIdentity;
  readonly refusal: HandshakeRefusalCode | null;
}

/** This node's identity, secret and TLS state for one handshake. */
export interface HandshakeSelf extends ProcessIdentity {
  /** The cluster's secret; empty for none. */
  readonly secret: Uint8Array;
  /** The secrets that this node accepts from peers, two during a rotation. Defaults to `secret` alone. */
  readonly acceptedSecrets?: readonly Uint8Array[] | undefined;
  /**
   * The TLS channel binding of the connection (RFC 9266). It is empty or absent for a plaintext connection.
   */
  readonly binding?: Uint8Array;
  /** Whether this node accepts TLS on its peer port. */
  readonly hasTls?: boolean;
  /**
   * The random id that this node has on record for the data directory of the peer that it dials. It lets the
   * peer detect that it is running on a different directory. It is "" or absent if unknown.
   */
  readonly toTag?: string;
}

/** The outcome of a handshake on the accepting side: who dialed, and whether that node was accepted. */
export interface Decision {
  readonly peer: ProcessIdentity;
  readonly lane: Lane;
  /** The reason why the peer was rejected, or `null` if it was accepted. */
  readonly refusal: HandshakeRefusalCode | null;
  /**
   * Set if the connecting peer is authenticated, but has a different data directory on record for this node.
   * That happens, for example, if this node's disk was wiped.
   */
  readonly expectsOtherDirectory?: true;
  /** Set if the connecting peer has dialed an id that this node had before it replaced itself. */
  readonly dialsFormerId?: true;
  /** Set if the connecting peer is authenticated, and either node is empty. */
  readonly probe?: InboundDial;
}

/**
 * Checks the membership of an authenticated peer. Returns the reason to reject it, or `null` to accept it.
 */
export type Admit = (peer: PeerIdentity) => HandshakeRefusalCode | null;

interface Hello extends ProcessIdentity {
  readonly to: NodeId;
  /**
   * The random id that the sender has on record for the receiver's data directory. It lets the receiver
   * detect that it is running on a different directory. It is "" if the sender does not know the id.
   */
  readonly toTag: string;
  readonly lane: Lane;
  readonly oldest: number;
  readonly newest: number;
}

const MAGIC = "JGDA";
const NONCE_BYTES = 32;
const MAC_BYTES = 32;
const TEXT_LENGTH_MAX = 300;
const LANES: ReadonlySet<unknown> = new Set<Lane>(["control", "entries", "bulk"]);

const REFUSAL_TEXTS: Readonly<Record<HandshakeRefusalCode, string>> = {
  peer_unauthorized:
    "the cluster secrets differ: give all nodes the same --cluster-secret-file, and let no proxy between them end TLS",
  peer_version:
    "one of the two nodes runs a release that is too old for the other: from a release before 1.3.0, stop all members and start the new build, or go through 1.3.0 and 2.0.0",
  wrong_cluster:
    "the two nodes belong to different clusters: check the peer's address; the nodes of a new cluster need the same --initial-cluster, and either the same restored backup or none",
  wrong_node_id: "the node at that address has another id: check --initial-cluster or --join",
  member_unknown:
    "the node is not a member: add it first, or wait until this node has learned that it was added",
  member_exists:
    "that member is running with its data, so this process is a duplicate: stop it, or join with a new --node-id and its own peer address",
  member_removed:
    "the node was removed, and ids are never used again: join with a new --node-id and an empty --data-dir",
  member_wiped:
    "the id belongs to another data directory: start with that directory and no older copy of it, or remove the member and join with a new --node-id and an empty --data-dir",
};

const SHUT_OUT =
  "jangada recover has made a new cluster without this node: join it with --join, a new --node-id and an empty --data-dir";
/**
 * A cluster rebuilt by `jangada recover` gets a new id that also lists its former ids. At most this many are
 * listed, so that the id fits the handshake's limit on string length.
 */
const FORMER_IDS_MAX = 8;

/**
 * Returns the id for a cluster rebuilt by `jangada recover`. It is the new id `fresh`, followed by the old
 * cluster's id, `former`. Including the old id lets the rebuilt cluster recognize a node of the old cluster
 * that tries to connect.
 */
export function successorId(former: string, fresh: string): string {
  return [fresh, ...former.split("-", FORMER_IDS_MAX)].join("-");
}

function isSuccessor(self: PeerIdentity, peer: PeerIdentity): boolean {
  const [own = ""] = peer.clusterId.split("-");
  return own !== "" && self.clusterId.split("-").includes(own, 1);
}

export function refusalText(code: HandshakeRefusalCode): string {
  return REFUSAL_TEXTS[code];
}

/** Returns a `processId` for a process that starts at the wall-clock time `nowMs`. */
export function newProcessId(nowMs: number): string {
  return `${String(Math.floor(nowMs)).padStart(15, "0")}-${randomBytes(8).toString("hex")}`;
}

export function isSameProcess(one: PeerProcess, other: PeerProcess): boolean {
  return one.processId === other.processId;
}

/** Returns whether a peer runs a release before 1.3.0. Those have the same protocol version, but no process id. */
export function isTooOld({ processId }: PeerProcess): boolean {
  return processId === "";
}

/** Returns a cryptographically random nonce, so that a recorded handshake cannot be replayed. */
export function drawNonce(): Uint8Array {
  return randomBytes(NONCE_BYTES);
}

/**
 * The dialing side of the peer handshake. It sends HELLO, responds to the CHALLENGE with a PROOF, and then
 * reads the VERDICT.
 */
export class DialerHandshake {
  readonly #self: HandshakeSelf;
  readonly #hello: Buffer;
  #challenge: Buffer = Buffer.alloc(0);

  constructor(self: HandshakeSelf, to: NodeId, lane: Lane, nonce = drawNonce()) {
    this.#self = self;
    this.#hello = toJson({
      magic: MAGIC,
      oldest: PROTOCOL_VERSION_OLDEST,
      newest: PROTOCOL_VERSION,
      ...namesOf(self),
      to,
      ...(self.toTag && { toTag: self.toTag }),
      lane,
      nonce: Buffer.from(nonce).toString("hex"),
    });
  }

  get hello(): Uint8Array {
    return this.#hello;
  }

  /**
   * Verifies the CHALLENGE message, and returns the proof to send and the accepting node's identity. Returns
   * `null` if that node does not know the cluster secret.
   */
  respond(
    content: Buffer,
  ): { readonly proof: Uint8Array; readonly peer: ProcessIdentity; readonly hasTls: boolean } | null {
    const [challenge, mac] = splitMac(content);
    const acceptor = readChallenge(challenge);
    this.#challenge = challenge;
    return this.#accepts(mac, "acceptor") ? { proof: this.#mac("dialer"), ...acceptor } : null;
  }

  /**
   * Parses VERDICT, the handshake message in which the peer accepts or rejects this node. Returns the reason
   * for a rejection, or `null` if this node was accepted.
   *
   * Throws `peer_frame` if the message's MAC is invalid. A `peer_unauthorized` rejection is exempt: it means
   * that the two nodes have different secrets, so its MAC cannot be verified.
   */
  verdict(content: Buffer): Refusal | null {
    const [verdict, mac] = splitMac(content);
    const {
      code,
      text,
      otherAddress: address,
      otherProcessId: processId,
    } = parseFrameJson(verdict.toString("utf8"));
    const isSigned = this.#accepts(mac, `verdict ${code}`);
    if (!isSigned && code !== "peer_unauthorized") throw malformedFrame("verdict");
    if (code === "") return null;
    if (!isRefusalCode(code)) throw malformedFrame("verdict");
    const refusal = { code, text: isText(text) ? text : REFUSAL_TEXTS[code] };
    if (code !== "member_exists" || !isText(address) || !isText(processId)) return refusal;
    return { ...refusal, other: { address, processId } };
  }

  #mac(role: string): Buffer {
    return macOf(this.#self, role, this.#hello, this.#challenge);
  }

  #accepts(mac: Uint8Array, role: string): boolean {
    return isAcceptedMac(mac, this.#self, role, this.#hello, this.#challenge);
  }
}

/**
 * The accepting side of the peer handshake. It responds to HELLO with a CHALLENGE, and then verifies the
 * PROOF.
 */
export class AcceptorHandshake {
  readonly #self: HandshakeSelf;
  readonly #nonce: Uint8Array;
  #hello: Buffer = Buffer.alloc(0);
  #challenge: Buffer = Buffer.alloc(0);
  #dialer: Hello | null = null;

  constructor(self: HandshakeSelf, nonce = drawNonce()) {
    this.#self = self;
    this.#nonce = nonce;
  }

  /**
   * Parses the HELLO message, and returns the CHALLENGE to send. Throws `peer_frame` if HELLO is malformed.
   */
  challenge(content: Buffer): Uint8Array {
    this.#dialer = readHello(content);
    this.#hello = content;
    this.#challenge = toJson({
      oldest: PROTOCOL_VERSION_OLDEST,
      newest: PROTOCOL_VERSION,
      ...namesOf(this.#self),
      ...(this.#self.hasTls === true && { tls: true }),
      nonce: Buffer.from(this.#nonce).toString("hex"),
    });
    return Buffer.concat([this.#challenge, this.#mac("acceptor")]);
  }

  /**
   * Verifies the dialing node's proof and membership. Returns the decision and the VERDICT message to send.
   * If the proof is wrong, none of the node's other claims are evaluated.
   */
  verify(proof: Buffer, admit: Admit): { readonly verdict: Uint8Array; readonly decision: Decision } {
    const dialer = this.#dialer;
    if (dialer === null) throw malformedFrame("proof before hello");
    const refusal = this.#accepts(proof, "dialer") ? this.#checkDialer(dialer, admit) : "peer_unauthorized";
    const code = refusal ?? "";
    const isShutOut = refusal === "member_removed" && isSuccessor(this.#self, dialer);
    const text = refusal === null ? "" : isShutOut ? SHUT_OUT : REFUSAL_TEXTS[refusal];
    const { lane, to, toTag } = dialer;
    const peer = namesOf(dialer);
    const isCredible = refusal !== "peer_unauthorized" && refusal !== "peer_version";
    const expectsOtherDirectory =
      isCredible && isSameOrReplacementId(to, this.#self.id) && toTag !== "" && toTag !== this.#self.tag;
    return {
      verdict: Buffer.concat([toJson({ code, text }), this.#mac(`verdict ${code}`)]),
      decision: {
        peer,
        lane,
        refusal,
        ...(expectsOtherDirectory && { expectsOtherDirectory }),
        ...(isReplacementId(this.#self.id, to) && { dialsFormerId: true }),
        ...(isCredible && isProbe(this.#self, peer) && { probe: { peer, to, toTag } }),
      },
    };
  }

  /** Returns a VERDICT that rejects a duplicate, to be sent in place of the one that `verify` returned. */
  refuseDuplicate({ text, other }: Omit<Refusal, "code">): Uint8Array {
    const code: HandshakeRefusalCode = "member_exists";
    const facts = { code, text, otherAddress: other?.address, otherProcessId: other?.processId };
    return Buffer.concat([toJson(facts), this.#mac(`verdict ${code}`)]);
  }

  #checkDialer(dialer: Hello, admit: Admit): HandshakeRefusalCode | null {
    const { oldest, newest } = dialer;
    if (oldest > PROTOCOL_VERSION || newest < PROTOCOL_VERSION_OLDEST || isTooOld(dialer))
      return "peer_version";
    if (isSuccessor(this.#self, dialer)) return "member_removed";
    if (isOtherCluster(this.#self, dialer)) return "wrong_cluster";
    return checkDial(this.#self.id, { peer: namesOf(dialer), to: dialer.to }, admit);
  }

  #mac(role: string): Buffer {
    return macOf(this.#self, role, this.#hello, this.#challenge);
  }

  #accepts(mac: Uint8Array, role: string): boolean {
    return isAcceptedMac(mac, this.#self, role, this.#hello, this.#challenge);
  }
}

/** Checks that an authenticated peer meant to reach the node `ownId`, and then checks its membership. */
export function checkDial(
  ownId: NodeId,
  { peer, to }: Omit<InboundDial, "toTag">,
  admit: Admit,
): HandshakeRefusalCode | null {
  if (peer.id === ownId) return "wrong_node_id";
  if (to === ownId) return admit(peer);
  if (!isReplacementId(ownId, to)) return "wrong_node_id";
  // An old disk or an unchanged `--initial-cluster` may know every member only by a former id. Such a peer
  // gets no connection, but must still learn that it was removed or has lost its data.
  return admit(peer) ?? (peer.empty === undefined ? "wrong_node_id" : null);
}

export function isProbe(self: PeerIdentity, peer: PeerIdentity): boolean {
  return self.empty !== undefined || peer.empty !== undefined;
}

function namesOf({ id, clusterId, tag, address, empty, processId }: ProcessIdentity): ProcessIdentity {
  return { id, clusterId, tag, address, ...(empty && { empty }), processId };
}

function isOtherCluster(self: PeerIdentity, peer: PeerIdentity): boolean {
  return self.clusterId !== "" && peer.clusterId !== "" && self.clusterId !== peer.clusterId;
}

function macOf({ secret, binding }: HandshakeSelf, role: string, hello: Buffer, challenge: Buffer): Buffer {
  const lengths = Buffer.alloc(8);
  lengths.writeUInt32LE(hello.byteLength, 0);
  lengths.writeUInt32LE(challenge.byteLength, 4);
  // Delimit the HMAC's inputs, so that different handshakes never produce the same bytes. A line break ends
  // the `role` string, and `lengths` shows where HELLO ends and CHALLENGE begins.
  const mac = createHmac("sha256", secret).update(`${MAGIC} ${role}\n`).update(lengths);
  return mac
    .update(hello)
    .update(challenge)
    .update(binding ?? "")
    .digest();
}

function isAcceptedMac(
  mac: Uint8Array,
  self: HandshakeSelf,
  role: string,
  hello: Buffer,
  challenge: Buffer,
): boolean {
  const { acceptedSecrets = [self.secret] } = self;
  return acceptedSecrets.some((secret) => isEqual(mac, macOf({ ...self, secret }, role, hello, challenge)));
}

function isEqual(mac: Uint8Array, expected: Uint8Array): boolean {
  return mac.byteLength === expected.byteLength && timingSafeEqual(mac, expected);
}

function splitMac(content: Buffer): [Buffer, Buffer] {
  if (content.byteLength < MAC_BYTES) throw malformedFrame("it ends too early");
  const end = content.byteLength - MAC_BYTES;
  return [content.subarray(0, end), content.subarray(end)];
}

function toJson(facts: CallParams): Buffer {
  return Buffer.from(JSON.stringify(facts), "utf8");
}

function readHello(content: Buffer): Hello {
  const facts = parseFrameJson(content.toString("utf8"));
  const { magic, to, toTag = "", lane } = facts;
  if (magic !== MAGIC) throw malformedFrame("magic");
  if (!isNodeId(to) || !isText(toTag) || !isLane(lane)) throw malformedFrame("hello");
  return { ...readIdentity(facts), ...readVersions(facts), to, toTag, lane };
}

/**
 * Parses CHALLENGE, the handshake message with which a peer answers a connection from this node. Returns the
 * peer's identity, and whether it supports TLS. The peer's protocol versions only have to be well formed
 * here, because it is the peer that checks compatibility.
 */
function readChallenge(content: Buffer): { readonly peer: ProcessIdentity; readonly hasTls: boolean } {
  const facts = parseFrameJson(content.toString("utf8"));
  readVersions(facts);
  return { peer: readIdentity(facts), hasTls: facts["tls"] === true };
}

function readIdentity({
  id,
  clusterId,
  tag,
  address,
  nonce,
  empty,
  processId = "",
}: CallParams): ProcessIdentity {
  if (!isNodeId(id) || !isText(clusterId) || !isText(tag) || !isText(address) || !isText(processId))
    throw malformedFrame("identity");
  if (typeof nonce !== "string" || !/^[0-9a-f]{32,128}$/.test(nonce)) throw malformedFrame("nonce");
  const identity = { id, clusterId, tag, address, processId };
  if (empty === undefined) return identity;
  if (empty !== "new" && empty !== "wiped") throw malformedFrame("identity");
  return { ...identity, empty };
}

function readVersions({ oldest, newest }: CallParams): { oldest: number; newest: number } {
  if (!isVersion(oldest) || !isVersion(newest) || oldest > newest) throw malformedFrame("versions");
  return { oldest, newest };
}

function isVersion(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value > 0;
}

function isLane(value: unknown): value is Lane {
  return LANES.has(value);
}

/**
 * Returns whether `value` is a short string of printable ASCII. Handshake strings are restricted because they
 * are logged and stored with the membership.
 */
function isText(value: unknown): value is string {
  return typeof value === "string" && value.length <= TEXT_LENGTH_MAX && /^[\x20-\x7e]*$/.test(value);
}

function isRefusalCode(value: unknown): value is HandshakeRefusalCode {
  return typeof value === "string" && Object.hasOwn(REFUSAL_TEXTS, value);
}
