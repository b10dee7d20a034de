/**
 * Sends a full-sized packet to every other member now and then. A link that drops large packets, as with a wrong
 * MTU, then keeps losing its connection and is reported as unstable. Without the probes, only the leader's links
 * would carry large packets, and a fault of the leader would look the same as one of its follower.
 */

import type { NodeLinks } from "../../../replica/peers/node-query.ts";
import { isEdge } from "../../../state-machine/effects.ts";

const QUERY = "link-probe";
/** The padding is longer than the 1,500 bytes of an Ethernet packet. */
const PADDING = " ".repeat(1_600);

/**
 * Returns a function that sends one round of probes. It ignores the responses, because the transport counts the
 * lost connections.
 */
export function linkProber(links: NodeLinks): () => void {
  links.serve(QUERY, async () => null);
  return () => {
    for (const node of links.nodes())
      if (node !== links.self() && !isEdge(node)) links.ask(node, QUERY, PADDING).catch(() => undefined);
  };
}
