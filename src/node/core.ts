/**
 * Creates, starts and stops a node's core, which is everything behind the protocol servers. A core has a
 * replication half (member.ts) and a serving half (serving.ts), and gets its external dependencies from
 * ports.ts. Real nodes and the simulator both run this code. This file contains only wiring.
 */

import { everyStep } from "../base/runtime/every-step.js";
import type { ProtocolServer } from "../protocols/protocol-server.js";
import { sleep } from "./lifecycle.js";
import { LocalMember } from "./member.js";
import type { CorePorts, MemberLimits } from "./ports.js";
import { createServing, type Serving } from "./serving.js";

/** Interval at which a stopping node checks for pending commands. */
const STOP_POLL_MS = 2;

export interface Core extends AnyCore {
  readonly ports: CorePorts;
  readonly member: LocalMember;
  readonly serving: Serving;
}

/**
 * The part of a node that supplies the replicated state to the part that serves clients: either a Raft member
 * or an edge's copy of the state.
 */
export interface ReplicationHalf {
  start(): Promise<void>;
  /** Transfers leadership, if this node has it, to another node before shutdown. */
  handOver(): Promise<void>;
  /** Returns the shutdown steps that stop replication. No log entry is applied after they have run. */
  stoppingSteps(hasFailed: boolean): readonly (() => unknown)[];
  closingSteps(hasFailed: boolean): readonly (() => unknown)[];
}

/** The parts of a member's or an edge's core that startup and shutdown need. */
interface AnyCore {
  readonly ports: Pick<CorePorts, "clock" | "lifecycle"> & {
    readonly limits: Pick<MemberLimits, "stopTimeoutMs" | "stopDeadlineMs">;
  };
  readonly half: ReplicationHalf;
  readonly serving: Serving;
}

/** Creates a member's core. No file or socket is opened and no timer is set until `startCore`. */
export function createCore(ports: CorePorts): Core {
  const member = new LocalMember(ports, (upstream) => createServing(ports, upstream));
  return { ports, member, half: member, serving: member.serving };
}

/**
 * Starts the core, and resolves when the protocol servers can use it. If startup fails, everything that was
 * opened is closed again.
 */
export async function startCore(core: AnyCore): Promise<void> {
  try {
    await core.half.start();
    core.serving.consumers.start();
    core.serving.contact.start();
  } catch (error) {
    core.ports.lifecycle.phase = "stopping";
    // Ignore errors from closing, so that the caller sees the error that made startup fail.
    await closeCore(core, true);
    throw error;
  }
}

/**
 * Shuts down gracefully: transfers leadership, waits for pending commands, stops the protocol servers and
 * closes the core. Resolves with the errors that occurred while closing the core.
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
  // Do not wait for pending commands if there is no leader, because nothing can commit.
  const timeoutMs = (atMostMs: number): number => (lifecycle.refusal() === "no_leader" ? 0 : atMostMs);
  if (!hasFailed) await waitForPendingCommands(core, timeoutMs(limits.stopTimeoutMs));
  core.serving.brokers.flushNow();
  // Commands are still accepted here, so the servers can commit their clients' progress and disconnects.
  for (const server of servers) await server.stop();
  const lastTimeoutMs = timeoutMs(closingAtMs - clock.monotonicMs());
  lifecycle.phase = "stopping";
  if (!hasFailed) await waitForPendingCommands(core, lastTimeoutMs);
  return closeCore(core, hasFailed);
}

/** Waits until no command is pending, with a deadline because a busy node always has some. */
async function waitForPendingCommands(
  { ports: { clock }, serving }: AnyCore,
  timeoutMs: number,
): Promise<void> {
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  while (serving.submitter.pendingCommands > 0 && clock.monotonicMs() < deadlineMs)
    await sleep(clock, STOP_POLL_MS);
}

/** Runs all of the core's shutdown steps, even if some fail, and resolves with their errors. */
export function closeCore({ half, serving }: AnyCore, hasFailed: boolean): Promise<readonly unknown[]> {
  return everyStep([
    ...half.stoppingSteps(hasFailed),
    ...serving.closingSteps,
    ...half.closingSteps(hasFailed),
  ]);
}
