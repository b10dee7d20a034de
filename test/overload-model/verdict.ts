/**
 * Runs a scenario with the production MQTT server, write scheduler and submitter, and checks the rules of overload:
 *
 * - A light client is not refused or disconnected. Its pings are answered at once, and its writes wait only briefly.
 * - Users get equal shares of a node, and a user's connections equal parts of that.
 * - Capacity is not left unused while clients wait.
 * - A busy client is not disconnected, and loses nothing. Once it is dead, the node notices.
 */

import type { AccessChange } from "../../src/base/access/model.ts";
import { BufferPool } from "../../src/base/limits/buffer-pool.ts";
import { silentLogger } from "../../src/base/runtime/logger.ts";
import { createMetrics } from "../../src/base/runtime/metrics.ts";
import { createMqttServer, type MqttServer } from "../../src/protocols/mqtt/server.ts";
import { SocketBudget } from "../../src/protocols/socket-budget.ts";
import { PresenceService } from "../../src/services/presences.ts";
import { ModelClock } from "../rate-model/clock.ts";
import { buffersOf } from "../support/buffers.ts";
import { plainGate } from "../support/gate.ts";
import { seededRandom } from "../support/seeded-random.ts";
import { BatchFlooder, type ModelNode } from "./batch-flooder.ts";
import { Log } from "./log.ts";
import { KEEP_ALIVE_SECONDS, LightClient, MqttFlooder } from "./mqtt-clients.ts";
import { costMsOf, type Flood, type Scenario, USERS } from "./scenario.ts";

const MIB = 1024 * 1024;
/** The floods run alone for this long, in which a node learns how fast the cluster is. */
const LEAD_MS = 2_000;
const MEASURED_MS = 6_000;
/** The longest time for which the cluster may be busy with what the clients have sent before they stop. */
const DRAIN_MS = 60_000;
const USED_RATIO_MIN = 0.7;
/** The scheduler's weights are only estimates of the costs, so shares of the time may differ by this factor. */
const SHARE_FACTOR = 2.5;

interface Flooder {
  readonly flood: Flood;
  readonly client: MqttFlooder | BatchFlooder;
}

function serverOf({ broker, clock, buffers, transfers }: ModelNode): MqttServer {
  const logger = silentLogger;
  return createMqttServer({
    ...{ broker, clock, logger, host: "", port: null, autoCreate: true, denySubscribe: [] },
    gate: plainGate(broker, clock),
    presences: new PresenceService({ broker, autoCreate: true, clock, logger }),
    metrics: createMetrics().protocol("mqtt"),
    random: seededRandom(1),
    payloadBytesMax: 2 * MIB,
    connectionsMax: 10_000,
    buffers,
    transfers,
    sockets: new SocketBudget(Number.POSITIVE_INFINITY),
    sessionExpirySecondsMax: 60,
    keepAliveSecondsMax: 65_535,
    sys: { intervalMs: 0, version: "0.0.0" },
  });
}

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

/** Returns the time of a flood's single write, or of a turn of small ones. */
function turnMsOf(scenario: Scenario, { bytes, lines }: Flood): number {
  return Math.max(costMsOf(scenario, bytes, lines || 1), 60 * costMsOf(scenario, 64, 1));
}

/** Returns the longest permitted wait: a few commits, and two writes or the shortest queue of each flood. */
function waitMsMax(scenario: Scenario): number {
  const shortestQueueMs = 400 * costMsOf(scenario, 64, 1);
  const ofFloods = scenario.floods.map((flood) => 2 * Math.max(shortestQueueMs, turnMsOf(scenario, flood)));
  return 100 + 12 * scenario.commitMs + sum(ofFloods);
}

function lightViolations(scenario: Scenario, lights: readonly LightClient[]): string[] {
  return lights.flatMap((light) => [
    ...(light.isRefused || light.isClosed ? [`light client: ${light.name} is refused or disconnected`] : []),
    ...(light.worstMs("ping") > 0
      ? [`pings: ${light.name} waits ${Math.round(light.worstMs("ping"))} ms`]
      : []),
    ...(light.worstMs("write") > waitMsMax(scenario)
      ? [
          `waits: ${light.name} waits ${Math.round(light.worstMs("write"))} ms, over ${Math.round(waitMsMax(scenario))}`,
        ]
      : []),
  ]);
}

/** Compares the time that each user and connection of a node has had. One HTTP connection cannot use a whole share. */
function shareViolations(
  scenario: Scenario,
  flooders: readonly Flooder[],
  msOf: (it: Flooder) => number,
): string[] {
  const slackMs = 3 * Math.max(...scenario.floods.map((flood) => turnMsOf(scenario, flood)));
  const isInsatiable = ({ flood }: Flooder): boolean => flood.lines === 0 || flood.connections > 3;
  const violations = new Set<string>();
  for (const one of flooders.filter(isInsatiable))
    for (const other of flooders.filter(({ flood }) => flood.node === one.flood.node)) {
      const ofUser = ({ flood: { user, node } }: Flooder): number =>
        sum(flooders.filter(({ flood }) => flood.user === user && flood.node === node).map(msOf));
      const isSameUser = one.flood.user === other.flood.user;
      const [own, others] = isSameUser ? [msOf(one), msOf(other)] : [ofUser(one), ofUser(other)];
      if (others <= SHARE_FACTOR * (own + slackMs)) continue;
      const [name, rival] = [one, other].map((it) => (isSameUser ? it.client.name : it.flood.user));
      violations.add(`shares: ${name} gets ${Math.round(own)} ms, and ${rival} ${Math.round(others)}`);
    }
  return [...violations].slice(0, 1);
}

/** Returns the violations, each of which begins with its rule and a colon. */
export async function verdictOf(scenario: Scenario): Promise<string[]> {
  const clock = new ModelClock();
  const log = new Log(scenario, clock);
  const nodes = log.brokers.map((broker) => ({
    broker,
    clock,
    ...buffersOf(clock, new BufferPool(32 * MIB)),
  }));
  const servers = nodes.map(serverOf);
  const pass = async (ms: number): Promise<void> => {
    let isOver = false;
    clock.after(ms, () => {
      isOver = true;
    });
    await clock.runUntil(() => isOver, ms + 1);
  };
  await Promise.all(servers.map((server) => server.start()));
  const changes = USERS.flatMap((name): AccessChange[] => [
    { op: "set-user", name, password: "pw", groups: [] },
    { op: "grant", to: name, right: "write", filter: "#" },
  ]);
  for (const broker of log.brokers) broker.submit({ kind: "change-access", changes }, () => undefined);
  await pass(1_000);

  const flooders = scenario.floods.flatMap((flood, at) =>
    Array.from({ length: flood.connections }, (_, nth): Flooder => {
      const { user, node, lines } = flood;
      const name = `busy-${at}-${nth}`;
      if (lines > 0) return { flood, client: new BatchFlooder(name, flood, nodes[node]!) };
      return { flood, client: new MqttFlooder({ name, user, server: servers[node]!, clock }, flood) };
    }),
  );
  await pass(LEAD_MS);
  const before = new Map(log.byTopic);
  const lights = scenario.lights.map(
    ({ user, node }, at) => new LightClient({ name: `light-${at}`, user, server: servers[node]!, clock }),
  );
  await pass(MEASURED_MS);

  const msOf = ({ client: { name } }: Flooder): number =>
    (log.byTopic.get(name)?.ms ?? 0) - (before.get(name)?.ms ?? 0);
  const violations = [...lightViolations(scenario, lights), ...shareViolations(scenario, flooders, msOf)];
  const usedRatio = sum(flooders.map(msOf)) / MEASURED_MS;
  if (usedRatio < USED_RATIO_MIN && flooders.length > 3)
    violations.push(`capacity: only ${Math.round(100 * usedRatio)}% is used`);
  for (const { client } of flooders)
    if (client.isClosed) violations.push(`busy client: ${client.name} is disconnected or refused`);

  for (const it of [...lights, ...flooders.map(({ client }) => client)]) it.stop();
  await pass(DRAIN_MS + 1_500 * KEEP_ALIVE_SECONDS);
  for (const { client } of flooders) {
    const stored = log.byTopic.get(client.name)?.messages ?? 0;
    if (stored !== client.sent)
      violations.push(`loss: ${client.name} has sent ${client.sent}, and ${stored} are stored`);
    if (client instanceof MqttFlooder && !client.isClosed)
      violations.push(`dead client: ${client.name} is still connected`);
  }
  return violations;
}
