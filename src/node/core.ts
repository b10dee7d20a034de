/**
 * Creates, starts and stops a node's core, which is everything except its MQTT and HTTP servers. The core
 * consists of Raft and storage (member.ts), and the services that clients use (serving.ts). The clock, disk
 * and network are injected (ports.ts), so that tests can run this code on simulated ones.
 */

import { everyStep } from "../base/runtime/every-step.ts";
import type { ProtocolServer } from "../protocols/protocol-server.ts";
import { sleep } from "./lifecycle.ts";
import { LocalMember } from "./member.ts";
import type { CorePorts, MemberLimits } from "./ports.ts";
import { createServing, type Serving } from "./serving.ts";

/** Interval at which a stopping node checks for pending commands. */
const STOP_POLL_MS = 2;

export interface Core extends AnyCore {
  readonly ports: CorePorts;
  readonly member: LocalMember;
  readonly serving: Serving;
}

/**
 * The part of a node that keeps its copy of the replicated state up to date. On a cluster member, it runs
 * Raft. On an edge node, which has no log, it receives the state from a member.
 */
export interface ReplicationHalf {
  start(): Promise<void>;
  /** Transfers leadership, if this node has it, to another node before shutdown. */
  handOver(): Promise<void>;
  /**
   * Returns the functions to call, in order, to stop replication during shutdown. No log entry is applied
   * after they have run. `hasFailed` is true if the node is stopping because of an error.
   */
  stoppingSteps(hasFailed: boolean): readonly (() => unknown)[];
  closingSteps(hasFailed: boolean): readonly (() => unknown)[];
}

/**
 * What `startCore` and `stopCore` need to start and stop a node, whether or not it is a Raft member. `half`
 * is the node's replication side, which keeps its copy of the state up to date. `serving` is the side that
 * serves clients from that state.
 */
interface AnyCore {
  readonly ports: Pick<CorePorts, "clock" | "lifecycle"> & {
    readonly limits: Pick<MemberLimits, "stopTimeoutMs" | "stopDeadlineMs">;
  };
  readonly half: ReplicationHalf;
  readonly serving: Serving;
}

/**
 * Creates all components of a Raft member except its MQTT and HTTP servers. No file or socket is opened and
 * no timer is set until `startCore`.
 */
export function createCore(ports: CorePorts): Core {
  const member = new LocalMember(ports, (upstream) => createServing(ports, upstream));
  // Installing a snapshot loads a whole new state, and cannot wait for the clients' buffers to drain.
  ports.pool?.shrinkWhile(() => member.raft.isReceivingSnapshot);
  return { ports, member, half: member, serving: member.serving };
}

/**
 * Starts a node's replication and internal services, and resolves when the MQTT and HTTP servers can use
 * them. If startup fails, everything that was opened is closed again.
 */
export async function startCore(core: AnyCore): Promise<void> {
  try {
    await core.half.start();
    await core.serving.evictor.prepare();
    core.serving.consumers.start();
    core.serving.shares.start();
    core.serving.contact.start();
  } catch (error) {
    core.ports.lifecycle.phase = "stopping";
    // Ignore errors from closing, so that the caller sees the error that made startup fail.
    await closeCore(core, true);
    throw error;
  }
}

/**
 * Shuts a node down gracefully. It transfers Raft leadership, waits for pending commands, stops the MQTT and
 * HTTP servers, and finally closes replication and storage. Resolves with any errors from that last step.
 */
export async function stopCore(
  core: AnyCore,
  servers: readonly Pick<ProtocolServer, "stopAccepting" | "stop">[],
): Promise<readonly unknown[]> {
  const { clock, limits, lifecycle } = core.ports;
  const closingAtMs = clock.monotonicMs() + limits.stopDeadlineMs;
  const hasFailed = lifecycle.phase === "stopping";
  if (!hasFailed) lifecycle.phase = "leaving";
  core.serving.contact.stop();
  for (const server of servers) server.stopAccepting();
  if (!hasFailed) await core.half.handOver();
  // During shutdown, wait for this node's pending commands only if the cluster has a leader. Without one,
  // they cannot commit.
  const timeoutMs = (atMostMs: number): number => (lifecycle.refusal() === "no_leader" ? 0 : atMostMs);
  if (!hasFailed) await waitForPendingCommands(core, timeoutMs(limits.stopTimeoutMs));
  core.serving.brokers.flushNow();
  // Stop the MQTT and HTTP servers before the node stops accepting Raft proposals. While stopping, the
  // servers still need to commit which messages their clients have received, and that those clients have
  // disconnected.
  for (const server of servers) await server.stop();
  const lastTimeoutMs = timeoutMs(closingAtMs - clock.monotonicMs());
  lifecycle.phase = "stopping";
  if (!hasFailed) await waitForPendingCommands(core, lastTimeoutMs);
  return closeCore(core, hasFailed);
}

/**
 * Waits until all commands that this node has submitted to Raft have completed. Gives up after `timeoutMs`,
 * because a busy node always has some in flight.
 */
async function waitForPendingCommands(
  { ports: { clock }, serving }: AnyCore,
  timeoutMs: number,
): Promise<void> {
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  while (serving.submitter.pendingCommands > 0 && clock.monotonicMs() < deadlineMs)
    await sleep(clock, STOP_POLL_MS);
}

/**
 * Stops a node's replication, ends its subscriptions and closes its stores. Every step runs even if an
 * earlier one fails. Resolves with the errors of the failed steps.
 */
export function closeCore({ half, serving }: AnyCore, hasFailed: boolean): Promise<readonly unknown[]> {
  return everyStep([
    ...half.stoppingSteps(hasFailed),
    ...serving.closingSteps,
    ...half.closingSteps(hasFailed),
  ]);
}
