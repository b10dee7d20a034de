/**
 * Assembles and starts an edge node. Such a node stores nothing and takes no part in Raft. It serves clients
 * from a copy of the state that a Raft member streams to it.
 */

import type { Socket } from "node:net";
import { hostname } from "node:os";
import { assertInvariant } from "../base/errors.ts";
import { everyStep } from "../base/runtime/every-step.ts";
import { version } from "../base/runtime/package.ts";
import { systemRandom } from "../base/runtime/random.ts";
import type { ServeConfig } from "../config/config.ts";
import { loadClusterSecret } from "../config/secret-file.ts";
import type { EdgeGate } from "../protocols/http/context.ts";
import type { ClusterControl } from "../replica/cluster-control.ts";
import { dialMember } from "../replica/feed/net/dial-member.ts";
import { feedSocketOf } from "../replica/feed/net/feed-socket.ts";
import type { Purpose } from "../replica/feed/net/proof.ts";
import { registerServingGauges } from "../replica/gauges.ts";
import { newLocalSecret } from "../services/security/local-secret.ts";
import { startCore, stopCore } from "./core.ts";
import { EdgeCore } from "./edge-core.ts";
import { Front, keptAlive, type NodeStartOptions, once, openTls, type RunningNode } from "./front.ts";
import type { StartupObserver } from "./lifecycle.ts";
import { edgeSources } from "./monitoring.ts";
import { feedLimits, systemServingPorts } from "./ports.ts";
import { passwordsOfNode, reportUsageToNode, verdictsOfNode } from "./shared-limits.ts";

/**
 * How an edge node or a worker process identifies itself and connects to the Raft members from which it
 * copies the state.
 */
export interface Attachment {
  /**
   * The node id by which the cluster knows this process, such as `edge-HOST-a1b2c3`. It must never have been
   * used before, even by an earlier run on the same machine.
   */
  readonly name: string;
  readonly isWorker: boolean;
  readonly members: readonly string[];
  /** Opens a connection to a member. `isAlive` tells whether it is worth waiting for beyond the usual timeout. */
  readonly connect: (member: string, purpose: Purpose, isAlive?: () => boolean) => Promise<Socket>;
  /**
   * A secret with which a client can authenticate to this process as an administrator. On a standalone edge
   * node, it is a random value that no client knows, because there is no data directory from which the CLI
   * could read it.
   */
  readonly localSecret: string;
  /**
   * Passes a connection from an edge node, which wants a copy of the replicated state, on to the main process
   * that runs Raft. It is set only in worker processes. They serve the node's HTTP port, so such a connection
   * can arrive at one of them.
   */
  readonly edgeGate?: EdgeGate;
}

const HOST_LENGTH_MAX = 63;
const START_NOTICE_MS = 5_000;

/**
 * Prepares an edge node, which copies the state from a Raft member, for connecting to its cluster. Returns a
 * newly generated node name, the member URLs from `--edge-of`, and a function that connects to one of them.
 */
function attachmentOf(config: ServeConfig): Attachment {
  const secret = loadClusterSecret(config);
  const host = hostname()
    .replace(/\..*/, "")
    .replace(/[^\w-]/g, "-")
    .slice(0, HOST_LENGTH_MAX);
  const timeoutMs = 4 * feedLimits(config).beatMs;
  return {
    name: `edge-${host}-${systemRandom.tag(6)}`,
    isWorker: false,
    members: config.edgeOf,
    connect: (member, purpose, isAlive) => dialMember(member, purpose, secret, timeoutMs, isAlive),
    localSecret: newLocalSecret(),
  };
}

/**
 * Starts an edge node, which serves clients from a copy of a Raft member's state. Resolves when it accepts
 * clients, waiting indefinitely for a member to be reachable. Rejects with the same errors as `startNode`,
 * and also if a member rejects the edge.
 */
export async function startEdge(
  given: ServeConfig,
  options: NodeStartOptions & StartupObserver,
  attachment = attachmentOf(given),
): Promise<RunningNode> {
  const config = { ...given, nodeId: attachment.name };
  const tls = await openTls(config, options);
  try {
    const front = new Front(config, options, tls, attachment.localSecret);
    options.onStarting?.(front.parts.lifecycle);
    return await startWithFront(front, attachment, options);
  } catch (error) {
    tls?.close();
    throw error;
  }
}

async function startWithFront(
  front: Front,
  attachment: Attachment,
  options: NodeStartOptions,
): Promise<RunningNode> {
  const core = createEdgeCore(front, attachment);
  const stop = once(async () => {
    const errors = [
      ...(await keptAlive(stopCore(core, front.servers))),
      ...(await everyStep([() => front.close()])),
    ];
    if (errors.length > 0) throw errors[0];
  });
  try {
    await front.listener.open();
    await startWithProgressLog(core);
  } catch (error) {
    front.abandon();
    throw error;
  }
  try {
    wireEdge(front, core, attachment, options);
    return { ...(await front.start()), peer: null, role: () => "edge", stop };
  } catch (error) {
    // Ignore errors from stopping, so that the caller sees the error that made startup fail.
    await stop().catch(() => undefined);
    front.abandon();
    throw error;
  }
}

function wireEdge(front: Front, core: EdgeCore, attachment: Attachment, options: NodeStartOptions): void {
  const { mirror, serving, uplink } = core;
  const { isWorker, edgeGate } = attachment;
  const connect = (): Promise<Socket> => {
    const { member } = uplink;
    return attachment.connect(member, "request", () => uplink.hearsFrom(member));
  };
  front.wire({
    serving,
    cluster: clusterOf(core),
    sources: edgeSources(core),
    ofMember: forwardedToMember,
    ...(isWorker && { passwords: passwordsOfNode(uplink) }),
    ...(options.asksNode && { verdicts: verdictsOfNode(uplink) }),
    ...(edgeGate && { edgeGate }),
    member: { isWorker, connect },
  });
  if (isWorker) front.onClose(reportUsageToNode(uplink, front.wired.gate.usage));
  const { metrics } = front.parts;
  registerServingGauges(metrics, { ...serving, replica: mirror, clients: front.clients });
  metrics.gauge("edge_has_member", "1 while this edge is connected to a member", () =>
    Number(uplink.trouble === null),
  );
}

function createEdgeCore(front: Front, { isWorker, members, connect }: Attachment): EdgeCore {
  return new EdgeCore({
    ...front.parts,
    ...systemServingPorts(front.parts),
    isWorker,
    members,
    dial: async (member) => feedSocketOf(await connect(member, "feed")),
    facts: () => ({ version: version(), ...front.addresses, clients: front.clientCount }),
  });
}

async function startWithProgressLog(core: EdgeCore): Promise<void> {
  const { clock, logger, lifecycle, isWorker } = core.ports;
  // Periodically log what this node's startup is waiting for. Skip that in a worker process, because the
  // node's main process already logs the same.
  const cancel = clock.every(
    START_NOTICE_MS,
    () => isWorker || logger.warn({}, `still starting: ${lifecycle.waiting()}`),
  );
  await keptAlive(startCore(core)).finally(cancel);
}

function clusterOf(core: EdgeCore): ClusterControl {
  return {
    readBarrier: () => core.readBarrier(),
    status: forwardedToMember,
    commonVersion: forwardedToMember,
    addMember: forwardedToMember,
    promoteMember: forwardedToMember,
    removeMember: forwardedToMember,
    transferLeadership: forwardedToMember,
  };
}

/**
 * A stub that throws, used on an edge node for cluster management such as adding a member. It is never
 * called, because the edge's HTTP server forwards those requests to a Raft member
 * (protocols/http/server/forwarding.ts).
 */
function forwardedToMember(): never {
  assertInvariant(false, "an edge passes management on");
}
