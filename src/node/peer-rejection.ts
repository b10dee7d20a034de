import { FatalError } from "../base/errors.ts";
import type { Lifecycle } from "./lifecycle.ts";
import type { PeerGate } from "./peers.ts";

/** Wraps `gate` so that it keeps `lifecycle.rejection` up to date. */
export function trackingRejection(gate: PeerGate, lifecycle: Lifecycle): PeerGate {
  let hasMetPeer = false;
  const authenticated = (): void => {
    hasMetPeer = true;
    lifecycle.rejection = null;
  };
  return {
    ...gate,
    onMet(peer) {
      authenticated();
      gate.onMet(peer);
    },
    onProbed(result) {
      authenticated();
      gate.onProbed?.(result);
    },
    onRefused(peer, code, text) {
      if (!hasMetPeer && (code === "peer_unauthorized" || code === "wrong_cluster"))
        lifecycle.rejection = new FatalError("join_refused", `no member accepts this node: ${code}: ${text}`);
      gate.onRefused(peer, code, text);
    },
  };
}
