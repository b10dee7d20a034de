/**
 * Listens for connections from other nodes, authenticates them, and delivers the frames that cluster members
 * send. This node replies only with handshake messages and pongs. It sends everything else over separate
 * connections that it dials itself.
 *
 * An attacker without the cluster secret can tie up only a little memory per connection, for a few seconds.
 * The handshake reveals this node's identity, but nothing about the other members.
 */

import type { NodeId } from "../base/types.ts";
import type { Duplicates } from "./duplicates.ts";
import {
  BODY_BYTES_MAX,
  decodeFrame,
  encodeLinkFrame,
  malformedFrame,
  type WireFrame,
  WireKind,
} from "./frame-codec.ts";
import {
  AcceptorHandshake,
  type Admit,
  type Decision,
  type HandshakeSelf,
  type InboundDial,
  isSameProcess,
  type ProcessIdentity,
  refusalText,
} from "./handshake.ts";
import { isMalformedFrame, PeerConnection } from "./peer-connection.ts";
import { listenForPeers, type PeerServer, type PeerSocket } from "./peer-sockets.ts";
import { acceptTls, bindingOf, isTlsFailure } from "./peer-tls.ts";
import { HANDSHAKES_MAX, type TransportTimings } from "./timings.ts";
import type { Lane, PeerFrame } from "./transport.ts";

const PONG = encodeLinkFrame(WireKind.Pong, new Uint8Array(0));

export interface PeerListenerOptions {
  readonly id: NodeId;
  readonly host: string;
  readonly port: number;
  /** Returns this node's current identity and secret for a handshake. */
  readonly self: () => HandshakeSelf;
  readonly admit: Admit;
  readonly duplicates: Pick<Duplicates, "dialedBy" | "refusalOf">;
  /** Returns the monotonic time, excluding periods in which this node's event loop was stalled. */
  readonly nowMs: () => number;
  readonly timings: TransportTimings;
  /** Called for each received frame. `from` is the authenticated sender. */
  readonly onFrame: (from: NodeId, frame: PeerFrame) => void;
  readonly onAccepted: () => void;
  readonly onHeard: (from: NodeId) => void;
  readonly onOtherDirectoryExpected?: ((peer: ProcessIdentity) => void) | undefined;
  readonly onDialed?: ((dial: InboundDial) => void) | undefined;
  readonly onMet: (peer: ProcessIdentity) => void;
  readonly onWarning: (facts: Readonly<Record<string, unknown>>, text: string) => void;
}

export class PeerListener {
  readonly #options: PeerListenerOptions;
  #server: PeerServer | null = null;
  #isClosed = false;
  /** The connections that have not completed the handshake, oldest first. */
  readonly #unauthenticated = new Set<AcceptedConnection>();
  /**
   * The authenticated connections from peers. Each peer has up to three, for heartbeats, log entries and
   * snapshots, and the key names both the peer and the kind. A new connection replaces the old one with the
   * same key, because a peer reconnects only after losing it.
   */
  readonly #peers = new Map<string, AcceptedConnection>();

  constructor(options: PeerListenerOptions) {
    this.#options = options;
  }

  /**
   * Starts listening, and returns the bound `host:port`. Rejects with `peer_port_taken` or
   * `peer_listen_failed`.
   */
  async start(): Promise<string> {
    const { host, port, onWarning } = this.#options;
    this.#server = await listenForPeers(
      host,
      port,
      (socket) => this.#accept(socket),
      (error) => onWarning({ err: error }, "the listener for peers failed"),
    );
    if (this.#isClosed) await this.#server.close();
    return this.#server.address;
  }

  /** Stops listening and closes every connection. Resolves once all are closed. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const accepted of [...this.#unauthenticated, ...this.#peers.values()])
      accepted.close("this node stops");
    await this.#server?.close();
  }

  /** Closes the inbound connections of a peer that is no longer a member. */
  closePeer(id: NodeId): void {
    for (const accepted of this.#peers.values()) {
      if (accepted.peer === id) accepted.close("the peer is no longer a member");
    }
  }

  /** Returns whether the peer has a connection to this node for `lane`, on which it can send. */
  isDialedBy(peer: NodeId, lane: Lane): boolean {
    return this.#peers.has(keyOf(peer, lane));
  }

  /** Returns how many bytes have arrived on the peer's current connection for `lane`. */
  receivedBytes(peer: NodeId, lane: Lane): number {
    return this.#peers.get(keyOf(peer, lane))?.receivedBytes ?? 0;
  }

  /** Returns the other process that is connected as the member `peer`, or `null` if none was heard recently. */
  rivalOf(peer: ProcessIdentity): ProcessIdentity | null {
    const connection = this.#peers.get(keyOf(peer.id, "control"));
    const rival = connection?.isHeard ? connection.identity : null;
    return rival === null || isSameProcess(rival, peer) ? null : rival;
  }

  get hasConnections(): boolean {
    return this.#unauthenticated.size + this.#peers.size > 0;
  }

  /**
   * Enforces the timeouts of all inbound connections, and sends any pongs that are due. Called every
   * `tickMs`.
   */
  tick(): void {
    for (const accepted of [...this.#unauthenticated, ...this.#peers.values()]) accepted.tick();
  }

  #accept(socket: PeerSocket): void {
    if (this.#isClosed) {
      socket.destroy();
      return;
    }
    const [oldest] = this.#unauthenticated;
    if (this.#unauthenticated.size >= HANDSHAKES_MAX) {
      // Evict the oldest unauthenticated connection. It is the least likely to be a real peer, which
      // authenticates in milliseconds.
      oldest?.close("too many connections that prove nothing");
      if (oldest !== undefined) this.#unauthenticated.delete(oldest);
    }
    const accepted: AcceptedConnection = new AcceptedConnection(socket, this.#options, {
      onProven: (peer, lane) => this.#proven(accepted, peer, lane),
      rivalOf: (peer) => this.rivalOf(peer),
      onClose: () => this.#gone(accepted),
    });
    this.#unauthenticated.add(accepted);
    this.#options.onAccepted();
  }

  #proven(accepted: AcceptedConnection, peer: ProcessIdentity, lane: Lane): void {
    const key = keyOf(peer.id, lane);
    // An earlier process of the member may only be paused, and must not resume on its other lanes.
    for (const other of this.#peers.values()) {
      if (other.identity?.id === peer.id && !isSameProcess(other.identity, peer))
        other.close("another process has taken the peer's place");
    }
    this.#unauthenticated.delete(accepted);
    this.#peers.get(key)?.close("the peer has dialled anew");
    this.#peers.set(key, accepted);
  }

  #gone(accepted: AcceptedConnection): void {
    this.#unauthenticated.delete(accepted);
    for (const [key, other] of this.#peers) if (other === accepted) this.#peers.delete(key);
  }
}

function keyOf(peer: NodeId, lane: Lane): string {
  return `${peer} ${lane}`;
}

interface AcceptedEvents {
  onProven(peer: ProcessIdentity, lane: Lane): void;
  rivalOf(peer: ProcessIdentity): ProcessIdentity | null;
  onClose(): void;
}

class AcceptedConnection {
  readonly #options: PeerListenerOptions;
  readonly #events: AcceptedEvents;
  #socket: PeerSocket;
  /** The framed connection, or `null` until the first bytes show whether the peer uses TLS. */
  #connection: PeerConnection | null = null;
  /** The handshake state, or `null` until the peer's HELLO message arrives. */
  #handshake: AcceptorHandshake | null = null;
  readonly #remote: string;
  #peer: NodeId | null = null;
  /** The identity of the peer, or `null` until it is accepted. */
  identity: ProcessIdentity | null = null;
  #heardMs: number;
  readonly #acceptedMs: number;
  /** Whether data has arrived since the last pong, so that another pong is due. */
  #isPongPending = false;
  #pongMs = 0;

  constructor(socket: PeerSocket, options: PeerListenerOptions, events: AcceptedEvents) {
    this.#options = options;
    this.#events = events;
    this.#socket = socket;
    this.#acceptedMs = options.nowMs();
    this.#heardMs = this.#acceptedMs;
    this.#remote = `${socket.remoteAddress ?? "?"}:${socket.remotePort ?? "?"}`;
    socket.on("error", () => undefined).once("close", events.onClose);
    if (options.self().hasTls === true) acceptTls(socket, (chosen) => this.#read(chosen));
    else this.#read(socket);
  }

  #read(socket: PeerSocket): void {
    this.#socket = socket;
    this.#connection = new PeerConnection(socket, {
      onHeard: () => this.#heard(),
      onFrame: (frame) => this.#receive(frame),
      onDrain: () => undefined,
      onClose: (reason) => this.#gone(reason),
    });
  }

  /** The peer's node id, or `null` until the peer is authenticated. */
  get peer(): NodeId | null {
    return this.#peer;
  }

  get receivedBytes(): number {
    return this.#connection?.receivedBytes ?? 0;
  }

  /** Whether the connection is open, and data has arrived on it recently. */
  get isHeard(): boolean {
    const { nowMs, timings } = this.#options;
    return this.#connection?.isOver === false && nowMs() - this.#heardMs < timings.silenceMs;
  }

  close(why: string): void {
    if (this.#connection === null) this.#socket.destroy();
    else this.#connection.fail(new Error(why));
  }

  tick(): void {
    const { timings, nowMs } = this.#options;
    const now = nowMs();
    if (this.#peer === null) {
      if (now - this.#acceptedMs >= timings.handshakeMs) this.close("it proved nothing in time");
    } else if (now - this.#heardMs >= timings.acceptedSilenceMs) this.close("nothing was heard in time");
    else if (this.#isPongPending && now - this.#pongMs >= timings.pingMs) this.#pong();
  }

  #heard(): void {
    this.#heardMs = this.#options.nowMs();
    this.#isPongPending = true;
    if (this.#peer !== null) this.#options.onHeard(this.#peer);
  }

  #receive(frame: WireFrame): void {
    if (this.#peer === null) this.#step(frame);
    else if (frame.kind === WireKind.Ping) this.#pong();
    else this.#deliver(this.#peer, frame);
  }

  /**
   * Sends a pong. Pongs are sent immediately after a ping, and also periodically while data arrives, because
   * a ping may be delayed behind a lot of data.
   */
  #pong(): void {
    this.#pongMs = this.#options.nowMs();
    this.#isPongPending = false;
    if (this.#connection?.isIdle) this.#connection.write(PONG);
  }

  #step({ kind, content }: WireFrame): void {
    if (this.#handshake === null && kind === WireKind.Hello) {
      this.#handshake = new AcceptorHandshake({ ...this.#options.self(), binding: bindingOf(this.#socket) });
      this.#connection?.write(encodeLinkFrame(WireKind.Challenge, this.#handshake.challenge(content)));
    } else if (this.#handshake !== null && kind === WireKind.Proof) {
      const { verdict, decision } = this.#handshake.verify(content, this.#options.admit);
      const isAcceptable = decision.refusal === null && decision.probe === undefined;
      const rival = isAcceptable ? this.#events.rivalOf(decision.peer) : null;
      if (rival === null) this.#conclude(encodeLinkFrame(WireKind.Verdict, verdict), decision);
      else this.#turnAway(this.#handshake, rival, decision.peer);
    } else throw malformedFrame(`kind ${kind} in a handshake`);
  }

  /** Ends the handshake with `peer`, because the process `rival` is connected as the same member. */
  #turnAway(handshake: AcceptorHandshake, rival: ProcessIdentity, peer: ProcessIdentity): void {
    const refusal = this.#options.duplicates.refusalOf(rival, peer);
    if (refusal === null) this.close("another process may still be this peer");
    else this.#connection?.end(encodeLinkFrame(WireKind.Verdict, handshake.refuseDuplicate(refusal)));
  }

  #conclude(verdict: Uint8Array, decision: Decision): void {
    const { peer, lane, refusal, expectsOtherDirectory, dialsFormerId, probe } = decision;
    if (probe !== undefined) {
      this.#connection?.end(verdict);
      this.#options.onDialed?.(probe);
      return;
    }
    if (expectsOtherDirectory) this.#options.onOtherDirectoryExpected?.(peer);
    if (refusal === "wrong_node_id") this.#options.duplicates.dialedBy(peer);
    if (refusal !== null) {
      const facts = { code: refusal, peer: peer.id, remote: this.#remote, reason: refusalText(refusal) };
      // The members keep dialing a replaced id until they learn of its removal, which is no mistake.
      const isExpected = refusal === "wrong_node_id" && dialsFormerId;
      if (!isExpected) this.#options.onWarning(facts, "a node was refused at the peer port");
      // Close gracefully so that the peer can read the rejection. The handshake timeout still limits how long
      // the connection stays open.
      this.#connection?.end(verdict);
      return;
    }
    this.#peer = peer.id;
    this.identity = peer;
    this.#isPongPending = false;
    this.#connection?.allow(BODY_BYTES_MAX);
    this.#connection?.write(verdict);
    this.#events.onProven(peer, lane);
    this.#options.onHeard(peer.id);
    this.#options.onMet(peer);
  }

  #deliver(from: NodeId, wire: WireFrame): void {
    const frame = decodeFrame(wire);
    if (frame === null) throw malformedFrame(`kind ${wire.kind} after the handshake`);
    if (frame.kind === "raft") {
      const { message } = frame;
      if (message.from !== from || message.to !== this.#options.id) {
        throw malformedFrame(`a message from ${message.from} to ${message.to} on the link of ${from}`);
      }
    }
    this.#options.onFrame(from, frame);
  }

  #gone(reason: Error): void {
    if (isMalformedFrame(reason) || isTlsFailure(reason)) {
      const facts = { remote: this.#remote, peer: this.#peer, reason: reason.message };
      this.#options.onWarning(
        facts,
        "a connection to the peer port sent data that is not the peer protocol, and was closed",
      );
    }
  }
}
