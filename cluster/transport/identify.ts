/** Finds out which process answers at a peer address, with a handshake that never becomes a link. */
import type { NodeId, Timers } from "../base/types.ts";
import { encodeLinkFrame, WireKind } from "./frame-codec.ts";
import { DialerHandshake, type HandshakeSelf, type ProcessIdentity } from "./handshake.ts";
import { PeerConnection } from "./peer-connection.ts";
import { connectToPeer, type PeerNameResolver, parseAddress } from "./peer-sockets.ts";
import { bindingOf, dialTls } from "./peer-tls.ts";

export interface IdentifyOptions {
  readonly self: HandshakeSelf;
  readonly resolve: PeerNameResolver;
  readonly ticker: Timers;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /**
   * Returns whether to finish the handshake, so that the other process learns of this one. A member would
   * take that for a new link and close its present one, so use it only on a process that will refuse.
   */
  readonly introducesTo?: (peer: ProcessIdentity) => boolean;
}

/**
 * Dials the node `to` at `address`, and resolves with the authenticated identity of whichever node answers.
 * Resolves with `null` if none does in time. The connection is closed by then.
 */
export function identify(
  address: string,
  to: NodeId,
  options: IdentifyOptions,
): Promise<ProcessIdentity | null> {
  const { self, ticker, timeoutMs, signal, introducesTo } = options;
  const target = parseAddress(address);
  if (target === null || signal.aborted) return Promise.resolve(null);
  return new Promise((resolve) => {
    const tcp = connectToPeer(target.host, target.port, options.resolve);
    const socket = self.hasTls === true ? dialTls(tcp) : tcp;
    let handshake: DialerHandshake | null = null;
    let peer: ProcessIdentity | null = null;
    const close = (): void => connection.fail(new Error("the address has been checked"));
    const cancelTimeout = ticker.after(timeoutMs, close);
    signal.addEventListener("abort", close);
    const connection = new PeerConnection(socket, {
      onHeard: () => undefined,
      onDrain: () => undefined,
      onFrame: ({ kind, content }) => {
        const response = kind === WireKind.Challenge ? handshake?.respond(content) : null;
        peer ??= response?.peer ?? null;
        if (response && introducesTo?.(response.peer))
          connection.write(encodeLinkFrame(WireKind.Proof, response.proof));
        else close();
      },
      onClose: () => {
        cancelTimeout();
        signal.removeEventListener("abort", close);
        resolve(peer);
      },
    });
    socket.once(self.hasTls === true ? "secureConnect" : "connect", () => {
      handshake = new DialerHandshake({ ...self, binding: bindingOf(socket) }, to, "control");
      connection.write(encodeLinkFrame(WireKind.Hello, handshake.hello));
    });
  });
}
