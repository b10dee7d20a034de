/**
 * Authenticates the edge servers that connect to this Raft member (see proof.ts). An edge server handles
 * clients without taking part in Raft. It receives the whole replicated state and may propose any command, so
 * it must be trusted as much as a member.
 */
import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { acceptTls } from "../../../../cluster/transport/peer-tls.ts";
import { RateLimitedLog } from "../../../../common/rate-limited-log.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { Logger } from "../../../base/runtime/logger.ts";
import { isLoopback } from "../../../config/hosts.ts";
import type { ClusterSecret } from "../../../config/secret-file.ts";
import {
  DIRECT_HEADER,
  EDGE_PROTOCOL,
  isAcceptedProof,
  PROOF_BYTES,
  PURPOSE_HEADER,
  type Purpose,
  proofOf,
  readProof,
  SECRET_HEADER,
} from "./proof.ts";
import { UnauthenticatedSockets } from "./unauthenticated-sockets.ts";

export interface MemberEdgeGateOptions {
  readonly secret: ClusterSecret | null;
  /**
   * Returns whether access control is off, so that any client has full access. Only then may an edge server
   * on this machine connect without the cluster secret, since there is nothing to protect.
   */
  readonly isOpen: () => boolean;
  /**
   * Returns whether the replicated state contains the key that signs login cookies. If so, an edge server
   * needs the cluster secret to connect, even while access control is off. An edge server receives the whole
   * state, so an attacker could otherwise take the key now, and forge cookies once users exist.
   */
  readonly hasKey: () => boolean;
  /**
   * Called when an edge's connection is accepted. `hasSecret` is false if it was accepted without proof of
   * the cluster secret.
   */
  readonly onProved: (purpose: Purpose, socket: Socket, hasSecret: boolean) => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

const SWITCHING = `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${EDGE_PROTOCOL}\r\n\r\n`;
const MAKE_SECRET =
  "make one (openssl rand -hex 32), and start every member and edge with it in --cluster-secret-file";
const UNPROVED = { socketsMax: 64, waitMsMax: 5_000 };
/**
 * Adding the first user turns on access control, which disconnects edge servers that have no cluster secret.
 * Requests that they have forwarded get this long to finish. One may be the very request that added the user,
 * whose response holds the new password.
 */
const LAST_RESPONSE_MS = 5_000;
const PROXY_HEADERS = ["forwarded", "via", "x-forwarded-for", "x-real-ip"];

export class MemberEdgeGate {
  readonly #options: MemberEdgeGateOptions;
  readonly #log: RateLimitedLog;
  readonly #unproved: UnauthenticatedSockets;
  readonly #sockets = new Map<Socket, Purpose>();

  constructor(options: MemberEdgeGateOptions) {
    this.#options = options;
    this.#log = new RateLimitedLog(options.logger, options.clock);
    this.#unproved = new UnauthenticatedSockets(options.clock, UNPROVED);
  }

  /**
   * Returns the reason for rejecting an edge's upgrade request, with the remedy, or `null` if the request may
   * be passed to `take`.
   */
  checkRequest({ headers, socket }: IncomingMessage): string | null {
    const { secret, isOpen, hasKey } = this.#options;
    const hasSecret = headers[SECRET_HEADER] === "yes";
    if (secret !== null)
      return hasSecret
        ? null
        : "the member has a cluster secret and this edge has none: give it the members' --cluster-secret-file";
    if (hasSecret)
      return "this edge has a cluster secret and the member has none: start the members with the same --cluster-secret-file";
    if (!isOpen())
      return `a cluster that requires authentication accepts only edges that have its secret, and it has none: ${MAKE_SECRET}`;
    if (hasKey())
      return `a cluster that has access rules or has issued a ticket accepts only edges that have its secret, and it has none: ${MAKE_SECRET}`;
    const isLocal =
      isLoopback(socket.remoteAddress?.replace(/^::ffff:/, "") ?? "") &&
      headers[DIRECT_HEADER] === EDGE_PROTOCOL &&
      PROXY_HEADERS.every((name) => headers[name] === undefined);
    return isLocal
      ? null
      : `an edge on another machine or behind a proxy needs the cluster's secret, and the member has none: ${MAKE_SECRET}`;
  }

  take({ headers, socket }: IncomingMessage): void {
    const { secret, onProved } = this.#options;
    const purpose = headers[PURPOSE_HEADER] === "request" ? "request" : "feed";
    this.#sockets.set(socket, purpose);
    socket.on("error", () => undefined).on("close", () => this.#sockets.delete(socket));
    socket.write(SWITCHING);
    if (secret === null) onProved(purpose, socket, false);
    else this.#demandProof(socket, purpose, secret);
  }

  /**
   * Disconnects the edge servers that connected without a cluster secret, if access control is now on or a
   * cookie signing key exists. They receive the whole replicated state, which then holds secrets. Call this
   * whenever the access rules change.
   */
  recheckAccess(): void {
    const { secret, isOpen, hasKey, clock } = this.#options;
    if (secret !== null || (isOpen() && !hasKey())) return;
    for (const [socket, purpose] of this.#sockets) {
      if (purpose === "feed") socket.destroy();
      else clock.after(LAST_RESPONSE_MS, () => socket.destroy());
    }
  }

  close(): void {
    for (const socket of this.#sockets.keys()) socket.destroy();
  }

  #demandProof(plain: Socket, purpose: Purpose, secret: ClusterSecret): void {
    const { onProved } = this.#options;
    const address = plain.remoteAddress;
    const leave = this.#unproved.enter(plain);
    const verify = async (socket: Socket): Promise<void> => {
      socket.on("error", () => plain.destroy());
      const proof = await readProof(socket);
      // Require TLS: a plaintext connection has no channel binding, so its proof could be replayed.
      if (
        socket !== plain &&
        socket instanceof TLSSocket &&
        isAcceptedProof(proof, "edge", purpose, secret, socket)
      ) {
        leave();
        socket.write(proofOf("member", purpose, secret.own, socket));
        onProved(purpose, socket, true);
        return;
      }
      this.#log.warn(
        "secret",
        { code: "edge_refused", address },
        "an edge was refused, because it has another cluster secret",
      );
      socket.end(Buffer.alloc(PROOF_BYTES), () => plain.destroy());
    };
    acceptTls(plain, (socket) => void verify(socket).catch(() => plain.destroy()));
  }
}
