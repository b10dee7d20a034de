/**
 * Everything behind the servers: a member's half (member.ts) and a serving half (serving.ts) on the ports of ports.ts, with
 * the order of their start and stop. Real nodes and the simulator both run this. Nothing is decided here.
 */

import { everyStep } from "../base/runtime/every-step.js";
import type { ProtocolServer } from "../protocols/protocol-server.js";
import { sleep } from "./lifecycle.js";
import { Member } from "./member.js";
import type { CorePorts, MemberLimits } from "./ports.js";
import { createServing, type Serving } from "./serving.js";

/** Interval at which a stopping node checks for pending commands. */
const STOP_POLL_MS = 2;

export interface Core extends AnyCore {
  readonly ports: CorePorts;
  readonly member: Member;
  readonly serving: Serving;
}

/** The half that the serving half stands on: a member, or the mirror of an edge. */
export interface Half {
  start(): Promise<void>;
  /** Gives up what another node should take before this one stops. */
  handOver(): Promise<void>;
  /** The steps after which nothing is applied any more. */
  stoppingSteps(hasFailed: boolean): readonly (() => unknown)[];
  closingSteps(hasFailed: boolean): readonly (() => unknown)[];
}

/** A member's core or an edge's, as far as starting and stopping are concerned. */
interface AnyCore {
  readonly ports: Pick<CorePorts, "clock" | "lifecycle"> & {
    readonly limits: Pick<MemberLimits, "stopPatienceMs" | "stopDeadlineMs">;
  };
  readonly half: Half;
  readonly serving: Serving;
}

/** Opens nothing, and sets no timer. */
export function createCore(ports: CorePorts): Core {
  const member = new Member(ports, (upstream) => createServing(ports, upstream));
  return { ports, member, half: member, serving: member.serving };
}

/** Resolves when the servers may use the core. When the start fails, everything that was opened is closed again. */
export async function startCore(core: AnyCore): Promise<void> {
  try {
    await core.half.start();
    core.serving.consumers.start();
    core.serving.contact.start();
  } catch (error) {
    core.ports.lifecycle.phase = "stopping";
    // Errors while closing are dropped: the cause of the failed start matters more.
    await closeCore(core, true);
    throw error;
  }
}

/** Hands the lead over, answers what is pending, and closes the servers and then the core. Resolves with the errors of closing the core. */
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
  // Without a leader nothing commits, so waiting is pointless.
  const patienceMs = (atMostMs: number): number => (lifecycle.refusal() === "no_leader" ? 0 : atMostMs);
  if (!hasFailed) await committed(core, patienceMs(limits.stopPatienceMs));
  core.serving.brokers.flushNow();
  // Commands are still accepted here, so the servers can commit their clients' progress and disconnects.
  for (const server of servers) await server.stop();
  const lastPatienceMs = patienceMs(closingAtMs - clock.monotonicMs());
  lifecycle.phase = "stopping";
  if (!hasFailed) await committed(core, lastPatienceMs);
  return closeCore(core, hasFailed);
}

/** Waits until no command is pending, with a deadline because a busy node always has some. */
async function committed({ ports: { clock }, serving }: AnyCore, patienceMs: number): Promise<void> {
  const deadlineMs = clock.monotonicMs() + patienceMs;
  while (serving.submitter.pendingCommands > 0 && clock.monotonicMs() < deadlineMs)
    await sleep(clock, STOP_POLL_MS);
}

/** Takes every step, even after one has failed, and resolves with the errors. */
export function closeCore({ half, serving }: AnyCore, hasFailed: boolean): Promise<readonly unknown[]> {
  return everyStep([
    ...half.stoppingSteps(hasFailed),
    ...serving.closingSteps,
    ...half.closingSteps(hasFailed),
  ]);
}
