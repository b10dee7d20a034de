/**
 * Connects a fleet while another client publishes, and then publishes on a fixed schedule without waiting for
 * acknowledgements. Latency counts from a message's scheduled time, so a stall counts against every message that it
 * delays.
 *
 *   run FleetArgs -> FleetReport
 */

import { serveCommands } from "../../../lib/loader.ts";
import { threadMeter } from "../../../lib/machine.ts";
import type { Address } from "../../../lib/server.ts";
import { LatencyHistogram } from "../../../lib/statistics.ts";
import { delay, inParallel, waitUntil } from "../../../lib/support.ts";
import { coreMeter, latencyOf, type Timing } from "../../clients/meter.ts";
import { dueMs, follow, machineMs, type Schedule } from "../../clients/schedule.ts";
import { MqttClients } from "./mqtt-clients.ts";
import {
  BYSTANDER_SEQUENCE,
  type Clients,
  FIRST_SEQUENCE,
  type FleetEvents,
  MEASURING,
  type Plan,
} from "./plan.ts";
import { type DialectName, StreamClients } from "./stream-clients.ts";
import { FleetTally } from "./tally.ts";

export interface FleetArgs extends Timing {
  readonly plan: Plan;
  readonly nodes: readonly Address[];
  /** The server's HTTP API, which only the `streams` workload uses. */
  readonly dialect: DialectName;
  /** The publish rate during the warm-up, for a workload whose own rate is too low to warm up a server. */
  readonly warmUpRate?: number;
}

type Entry = Record<"entry" | "entryCpu", number>;

export interface FleetReport extends Entry, Record<"p50" | "p99" | "p999" | "processor" | "loadCpu", number> {
  /** The fraction of a core that each server process used. `processor` is their sum. */
  readonly cores: readonly number[];
  /** Deliveries per second while `cores` was measured. It is below the planned rate if the server fell behind. */
  readonly delivered: number;
  readonly proof: string;
}

const JOINING_AT_ONCE = 400;
const BYSTANDER_PERIOD_MS = 100;
const ENTRY_MS_MAX = 60_000;
const DRAIN_MS_MAX = 15_000;

/** Connects all clients, and returns the elapsed time and the servers' CPU time in seconds. */
async function enter(clients: Clients, pids: readonly number[]): Promise<Entry> {
  const publish = await clients.joinBystander();
  publish();
  const timer = setInterval(publish, BYSTANDER_PERIOD_MS);
  await delay(BYSTANDER_PERIOD_MS);
  const [servers, startedAt] = [coreMeter(pids), performance.now()];
  let joined = 0;
  const joining = inParallel(clients.count, JOINING_AT_ONCE, async (client) => {
    await clients.join(client);
    joined += 1;
  });
  await Promise.race([joining, delay(ENTRY_MS_MAX)]);
  clearInterval(timer);
  if (joined < clients.count) throw new Error(`${joined} clients were in after ${ENTRY_MS_MAX / 1000} s`);
  const entry = (performance.now() - startedAt) / 1000;
  return { entry, entryCpu: servers() * entry };
}

async function run(args: FleetArgs): Promise<FleetReport> {
  const { plan, nodes, dialect, pids, warmUpMs, measureMs, warmUpRate = plan.rate } = args;
  const scheduleOf = (rate: number, ms: number): Schedule & { startMs: number } => ({
    startMs: 0,
    rate,
    messages: Math.ceil((rate * ms) / 1000),
  });
  const [warmUp, schedule] = [scheduleOf(warmUpRate, warmUpMs), scheduleOf(plan.rate, measureMs)];
  const [firstMeasured, messages] = [warmUp.messages, warmUp.messages + schedule.messages];
  const [tally, latencies] = [new FleetTally(plan, messages), new LatencyHistogram()];
  let deliveries = 0;
  const events: FleetEvents = {
    onAcknowledged: () => tally.acknowledge(),
    onFailure: (reason) => tally.fail(reason),
    onDelivered(subscriber, sequence) {
      if (sequence === BYSTANDER_SEQUENCE) return;
      deliveries += 1;
      const message = sequence - FIRST_SEQUENCE;
      if (tally.deliver(subscriber, message) && message >= firstMeasured)
        latencies.add(machineMs() - dueMs(schedule, message - firstMeasured));
    },
  };
  const clients =
    plan.shape === "streams"
      ? new StreamClients(plan, nodes, dialect, events)
      : new MqttClients(plan, nodes, events);
  const entry = await enter(clients, pids);
  warmUp.startMs = machineMs();
  schedule.startMs = warmUp.startMs + warmUpMs;
  void follow(warmUp, (message) => clients.publish(message)).then(() =>
    follow(schedule, (message) => clients.publish(firstMeasured + message)),
  );
  await delay(warmUpMs);
  console.log(MEASURING);
  const [servers, load] = [pids.map(threadMeter), coreMeter([process.pid])];
  const [before, beganMs] = [deliveries, performance.now()];
  await delay(measureMs);
  const delivered = ((deliveries - before) * 1000) / (performance.now() - beganMs);
  const [cores, loadCpu] = [servers.map((read) => read().core), load()];
  await waitUntil(() => tally.isOver, DRAIN_MS_MAX);
  return {
    ...latencyOf(latencies),
    processor: cores.reduce((sum, core) => sum + core, 0),
    cores,
    delivered,
    loadCpu,
    ...entry,
    proof: tally.proof,
  };
}

serveCommands({ run });
