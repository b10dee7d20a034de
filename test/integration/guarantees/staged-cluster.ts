/** Simulates three members and an edge, with production timeouts. The only faults are those that a test injects. */
import type { IConnectPacket, Packet } from "mqtt-packet";
import { expect } from "vitest";
import { OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { type Command, NO_PROPERTIES, type PublishCommand } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import { OtherBroker } from "../../sim/bridge/other-broker.ts";
import { History } from "../../sim/checkers/history.ts";
import { Ledger } from "../../sim/checkers/ledger.ts";
import { MqttConnection } from "../../sim/clients/mqtt-client.ts";
import { SimEndpoint } from "../../sim/consumers/sim-endpoint.ts";
import { SOUND } from "../../sim/disks/seams.ts";
import { Edges } from "../../sim/edges/edges.ts";
import { Strokes } from "../../sim/faults/strokes.ts";
import { Group } from "../../sim/nodes/group.ts";
import type { Life } from "../../sim/nodes/life.ts";
import type { SimNode } from "../../sim/nodes/sim-node.ts";
import { PLENTY, type Profile, profileOf } from "../../sim/profile.ts";
import { SimNetwork } from "../../sim/world/sim-network.ts";
import { World } from "../../sim/world/world.ts";

export const HOUR_MS = 3_600_000;

const CALM: Partial<Profile> = {
  // Enable users, because the simulator then runs every member on the current release.
  hasUsers: true,
  hasFullDisks: false,
  diskMs: 1,
  diskSlowChance: 0,
  inspectMs: PLENTY,
  retentionBytes: PLENTY,
  retentionAgeMs: 24 * HOUR_MS,
  snapshotLogBytes: PLENTY,
  applyBytesMax: PLENTY,
  messageBytesMax: PLENTY,
  checkpointPeriodMs: 1_000,
  retentionPeriodMs: 10_000,
  topicEmptyMs: 2_000,
  goneAfterMs: limits.nodeGoneAfterMs,
  submit: limits,
};

export class StagedCluster {
  readonly world = new World(1);
  readonly network: SimNetwork;
  readonly nodes: readonly SimNode[];
  readonly #edges: Edges;
  readonly #messages: { topic: string; payload: string }[] = [];

  constructor(changes: Partial<Profile> = {}) {
    const { world } = this;
    const drawn = profileOf(world.chance, 3, "long", "twins");
    const profile = {
      ...drawn,
      ...CALM,
      ...changes,
      edges: { ...drawn.edges, apart: 1, workers: 0, queueBytesMax: PLENTY },
    };
    this.network = new SimNetwork(world, true, profile.tickMs);
    const history = new History(world, profile);
    const ledger = new Ledger(world);
    // Turn off the simulator's own checks, which do not know this test's clients. A node that crashes still fails the test.
    world.check = () => undefined;
    ledger.observe = (_who, { position, topic, payload }) => {
      this.#messages[position] = { topic: topic.name, payload: Buffer.from(payload).toString() };
    };
    history.applied = () => undefined;
    const parts = { world, profile, history, ledger };
    const setting = {
      ...parts,
      seams: SOUND,
      network: this.network,
      endpoint: new SimEndpoint(world, profile, history),
      otherBroker: new OtherBroker(parts),
      strokes: new Strokes(world.chance, new Set()),
    };
    const group = new Group(setting, (_node, life) => this.#edges.memberEnded(life, false));
    this.#edges = new Edges(setting, group, () => undefined);
    this.nodes = group.nodes;
    for (const node of this.nodes) node.inspect = async () => undefined;
  }

  async found(): Promise<this> {
    await this.start(...this.nodes);
    this.#edges.start();
    await this.until(() => this.#edges.serving().length > 0);
    await this.pass(100);
    return this;
  }

  get leader(): SimNode {
    return this.nodes.find(({ life }) => life?.raft.isLeader)!;
  }

  get follower(): SimNode {
    return this.nodes.find(({ life }) => life?.raft.isLeader === false)!;
  }

  get edge() {
    return this.#edges.all[0]!;
  }

  async start(...nodes: readonly SimNode[]): Promise<void> {
    for (const node of nodes) this.world.after(0, () => void node.start());
    await this.until(() => nodes.every(({ isServing }) => isServing));
  }

  async pass(ms: number): Promise<void> {
    await this.world.runUntil(this.world.nowMs + ms);
    expect(this.world.violation).toBeNull();
  }

  /** Runs the simulation until `isDone`, and returns the simulated time that it took. */
  async until(isDone: () => boolean): Promise<number> {
    const { world } = this;
    const beganMs = world.nowMs;
    expect([await world.runUntil(beganMs + 120_000, isDone), world.violation]).toEqual([true, null]);
    return world.nowMs - beganMs;
  }

  cutOff({ id }: Life): void {
    this.network.isolate(id, this.nodes);
  }

  freeze({ scope }: Life, ms: number): void {
    scope.pausedUntilMs = this.world.nowMs + ms;
  }

  payloadsOf(topic: string): string[] {
    return this.#messages.filter((it) => it.topic === topic).map(({ payload }) => payload);
  }

  /** Submits a command as an HTTP request would. Resolves with the kind of the result, or the error code. */
  async request(life: Life, command: Command): Promise<string> {
    const results = this.send(life, command);
    await this.until(() => results.length > 0);
    return results[0]!;
  }

  /** Like `request`, but returns at once with a list that the result will be added to. */
  send(life: Life, command: Command): string[] {
    const results: string[] = [];
    const done = (result: CommandResult) =>
      results.push(result.kind === "failed" ? result.code : result.kind);
    this.world.after(0, () => life.submit(command, done, OPEN_IDENTITY), life.scope);
    return results;
  }

  dial(life: Life, fields: Partial<IConnectPacket> = {}) {
    const heard: Packet[] = [];
    const listener = { packet: (packet: Packet) => void heard.push(packet), closed: () => undefined };
    const connection = new MqttConnection(this.world, this.world.chance, life, 1, listener);
    connection.send({ cmd: "connect", protocolVersion: 5, clientId: "door", keepalive: 0, ...fields });
    let messageId = 0;
    const publish = (topic: string, payload: string, qos: 0 | 1 | 2 = 1): void => {
      messageId += 1;
      connection.send({ cmd: "publish", topic, payload, qos, messageId, retain: true, dup: false });
    };
    const leave = (): void => {
      connection.send({ cmd: "disconnect" });
      connection.end(true);
    };
    return { connection, heard, publish, leave };
  }

  async connect(life: Life, fields: Partial<IConnectPacket> = {}) {
    const client = this.dial(life, fields);
    await this.until(() => client.heard.length > 0);
    expect(client.heard[0]).toMatchObject({ cmd: "connack", reasonCode: 0 });
    return client;
  }
}

export function retained(topic: string, text: string, expiresAtMs = 0): PublishCommand {
  const message = { contentType: "", qos: 1, retain: true, expiresAtMs, properties: NO_PROPERTIES } as const;
  const messages = [{ ...message, payload: Buffer.from(text) }];
  return {
    kind: "publish",
    topic,
    messages,
    autoCreate: true,
    idempotency: null,
    sessionNumber: 0,
    receipt: null,
  };
}

export function delayed(topic: string, delayMs: number): Command {
  return {
    ...retained(topic, "due"),
    kind: "delay",
    key: "k",
    delayMs,
    atMs: 0,
    expirySeconds: null,
    clientId: "",
  };
}
