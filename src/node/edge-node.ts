/** Wires an edge together: a node without a disk, which a member feeds. Nothing is decided here. */
import type { Socket } from "node:net";
import { hostname } from "node:os";
import { assertInvariant } from "../base/errors.js";
import { everyStep } from "../base/runtime/every-step.js";
import { version } from "../base/runtime/package.js";
import { systemRandom } from "../base/runtime/random.js";
import type { ServeConfig } from "../config/config.js";
import type { EdgeGate } from "../protocols/http/context.js";
import type { ClusterControl } from "../replica/cluster-control.js";
import { dialMember } from "../replica/feed/net/dial-member.js";
import { feedSocketOf } from "../replica/feed/net/feed-socket.js";
import type { Purpose } from "../replica/feed/net/proof.js";
import { registerServingGauges } from "../replica/gauges.js";
import { newLocalSecret } from "../services/security/local-secret.js";
import { startCore, stopCore } from "./core.js";
import { EdgeCore } from "./edge-core.js";
import {
  clusterSecretOf,
  Front,
  keptAlive,
  once,
  openTls,
  type RunningNode,
  type StartOptions,
} from "./front.js";
import { edgeSources } from "./monitoring.js";
import { feedLimits, systemServingPorts } from "./ports.js";
import { passwordsOfNode, reportUsageToNode, verdictsOfNode } from "./shared-limits.js";

/** How an edge or a worker reaches its members. */
export interface Attachment {
  /** See `isEdge`. No other process may have had it. */
  readonly name: string;
  readonly isWorker: boolean;
  readonly members: readonly string[];
  readonly connect: (member: string, purpose: Purpose) => Promise<Socket>;
  /** The secret of the local administrator. An edge writes no file, so no program knows its one. */
  readonly localSecret: string;
  /** Only a worker takes the connections of edges, for its node. */
  readonly edgeGate?: EdgeGate;
}

const HOST_LENGTH_MAX = 63;
const START_NOTICE_MS = 5_000;

/** The attachment of `--edge-of`. */
function attachmentOf(config: ServeConfig): Attachment {
  const secret = clusterSecretOf(config);
  const host = hostname()
    .replace(/\..*/, "")
    .replace(/[^\w-]/g, "-")
    .slice(0, HOST_LENGTH_MAX);
  const patienceMs = 4 * feedLimits(config).beatMs;
  return {
    name: `edge-${host}-${systemRandom.tag(6)}`,
    isWorker: false,
    members: config.edgeOf,
    connect: (member, purpose) => dialMember(member, purpose, secret, patienceMs),
    localSecret: newLocalSecret(),
  };
}

/** Resolves when the edge serves; it waits for a member without a limit. Rejects as `startNode` does, and when a member refuses it. */
export async function startEdge(
  given: ServeConfig,
  options: StartOptions,
  attachment = attachmentOf(given),
): Promise<RunningNode> {
  const config = { ...given, nodeId: attachment.name };
  const tls = await openTls(config, options);
  try {
    const front = new Front(config, options, tls, attachment.localSecret);
    return await startWithFront(front, attachment, options);
  } catch (error) {
    tls?.close();
    throw error;
  }
}

async function startWithFront(
  front: Front,
  attachment: Attachment,
  options: StartOptions,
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
    await startTellingOfWaits(core);
  } catch (error) {
    front.abandon();
    throw error;
  }
  try {
    wireEdge(front, core, attachment, options);
    return { ...(await front.start()), peer: null, role: () => "edge", stop };
  } catch (error) {
    // The cause of the failed start matters more than an error of the stop.
    await stop().catch(() => undefined);
    front.abandon();
    throw error;
  }
}

function wireEdge(front: Front, core: EdgeCore, attachment: Attachment, options: StartOptions): void {
  const { mirror, serving, uplink } = core;
  const { isWorker, edgeGate } = attachment;
  front.wire({
    serving,
    cluster: clusterOf(core),
    sources: edgeSources(core),
    ofMember: passedOn,
    ...(isWorker && { passwords: passwordsOfNode(uplink) }),
    ...(options.asksNode && { verdicts: verdictsOfNode(uplink) }),
    ...(edgeGate && { edgeGate }),
    member: { isWorker, connect: () => attachment.connect(uplink.member, "request") },
  });
  if (isWorker) front.onClose(reportUsageToNode(uplink, front.wired.gate.usage));
  const { metrics } = front.parts;
  registerServingGauges(metrics, { ...serving, replica: mirror, clients: front.clients });
  metrics.gauge("edge_has_member", "1 while a member feeds this edge", () => Number(uplink.trouble === null));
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

async function startTellingOfWaits(core: EdgeCore): Promise<void> {
  const { clock, logger, lifecycle, isWorker } = core.ports;
  // A worker's node says itself what it waits for.
  const cancel = clock.every(
    START_NOTICE_MS,
    () => isWorker || logger.warn({}, `still starting: ${lifecycle.waiting()}`),
  );
  await keptAlive(startCore(core)).finally(cancel);
}

function clusterOf(core: EdgeCore): ClusterControl {
  return {
    readBarrier: () => core.readBarrier(),
    status: passedOn,
    addMember: passedOn,
    promoteMember: passedOn,
    removeMember: passedOn,
    transferLeadership: passedOn,
  };
}

/** The routes that would ask for this go to the member (protocols/http/server/passing-on.ts). */
function passedOn(): never {
  assertInvariant(false, "an edge passes management on");
}
