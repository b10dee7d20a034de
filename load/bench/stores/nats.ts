/** NATS with JetStream, which stores its streams in files and syncs every write. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import {
  AckPolicy,
  DiscardPolicy,
  type JetStreamManager,
  jetstream,
  jetstreamManager,
  StorageType,
  type StreamConfig,
  type StreamInfo,
} from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { connectMqtt } from "../../lib/mqtt-socket.ts";
import { findProgram } from "../../lib/paths.ts";
import type { Address } from "../../lib/server.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import {
  type Broker,
  type Contestant,
  freePorts,
  type Group,
  HOST,
  installed,
  SERVER_CPU,
  type Setup,
} from "../contestants.ts";
import {
  at,
  type Buckets,
  DIRECT,
  judgeStored,
  leaderFirst,
  type Members,
  NODES,
  numbered,
  type Queue,
  type Replicas,
  type Site,
  type Store,
} from "./store.ts";

const CURRENT_MS = 10_000;
const REQUEST_MS = 10_000;
const GIB = 1024 ** 3;

interface NodeOptions {
  readonly name: string;
  readonly port: number;
  readonly routePort: number;
  /** The port that the other nodes dial to reach this node's `routePort`. */
  readonly advertised: number;
  readonly routes: readonly number[];
  readonly directory: string;
}

/** Returns the configuration lines that a single server and a cluster member have in common. */
function commonConfig(name: string, port: number, directory: string): string[] {
  return [
    `server_name: ${name}`,
    `listen: "${HOST}:${port}"`,
    "jetstream {",
    `  store_dir: "${join(directory, "store")}"`,
    `  max_file_store: ${64 * GIB}`,
    "  sync_interval: always",
    "}",
  ];
}

function configOf({ name, port, routePort, advertised, routes, directory }: NodeOptions): string {
  return [
    ...commonConfig(name, port, directory),
    "cluster {",
    "  name: bench",
    `  listen: "${HOST}:${routePort}"`,
    `  advertise: "${HOST}:${advertised}"`,
    `  routes: [${routes.map((route) => `"nats://${HOST}:${route}"`).join(", ")}]`,
    "}",
    "",
  ].join("\n");
}

/** Sends a JetStream API request on a new connection to a node. */
async function ask<Answer>(
  { host, port }: Address,
  request: (manager: JetStreamManager) => Promise<Answer>,
): Promise<Answer> {
  const client = await connect({ servers: `${host}:${port}`, reconnect: false });
  try {
    return await request(await jetstreamManager(client, { checkAPI: false, timeout: REQUEST_MS }));
  } finally {
    await client.close();
  }
}

/** Creates a stream of three replicas, and returns the name of the stream's leader. */
async function createStream(node: Address, name: string, more: Partial<StreamConfig> = {}): Promise<string> {
  const config = { name, subjects: [name], storage: StorageType.File, num_replicas: NODES, ...more };
  const { cluster } = await ask(node, ({ streams }) => streams.add(config));
  if (cluster?.leader === undefined) throw new Error("the stream has no leader");
  return cluster.leader;
}

async function prove(
  node: Address,
  channel: string,
  acknowledged: number,
  count: "messages" | "last_seq" = "messages",
): Promise<string> {
  const info = (): Promise<StreamInfo> => ask(node, ({ streams }) => streams.info(channel));
  const counted = await judgeStored([node], async () => (await info()).state[count], acknowledged);
  const areCurrent = async (): Promise<boolean> =>
    (await info()).cluster?.replicas?.filter(({ current }) => current).length === NODES - 1;
  const proof = (await waitUntil(areCurrent, CURRENT_MS, 200)) ? counted : "A REPLICA IS BEHIND";
  await ask(node, ({ streams }) => streams.delete(channel));
  return proof;
}

async function startThree(group: Group, { launcher, link }: Site): Promise<readonly Address[]> {
  const ports = await freePorts(2 * NODES);
  const [clients, routePorts] = [ports.slice(0, NODES), ports.slice(NODES)];
  const routes = await link(routePorts);
  for (const [index, port] of clients.entries()) {
    const directory = group.directory(index);
    const file = join(directory, "nats.conf");
    const [routePort, advertised] = [at(routePorts, index), at(routes, index)];
    writeFileSync(file, configOf({ name: `n${index}`, port, routePort, advertised, routes, directory }));
    const command = [...launcher, findProgram("nats-server") ?? "nats-server", "-c", file];
    await group.spawn(at(command, 0), command.slice(1));
  }
  const nodes = clients.map((port) => ({ host: HOST, port }));
  // JetStream does not respond to this request until its metadata group has a leader.
  await group.until(() => Promise.race([createStream(at(nodes, 0), "first"), delay(1_000)]).then(Boolean));
  return nodes;
}

function natsContestant<Ends>(start: Contestant<Ends>["start"]): Contestant<Ends> {
  const program = installed("nats-server");
  const tooOld = / 2\.\d\./.test(program.version ?? "") ? { missing: "needs nats-server 2.10" } : {};
  return { key: "nats", name: "NATS, sync always", syncs: true, ...program, ...tooOld, start };
}

/** Returns a NATS cluster of three nodes to measure. */
function contestantOf<Ends>(
  endsOf: (nodes: readonly Address[]) => Ends,
  siteOf: (group: Group) => Site = () => DIRECT,
): Contestant<Ends> {
  return natsContestant(async (group) => endsOf(await startThree(group, siteOf(group))));
}

/**
 * Returns a single NATS server with its MQTT listener. That server stores sessions, and it stores a QoS 1 message if
 * the message has a QoS 1 subscriber. It does not store QoS 0 messages.
 */
export function natsMqtt({ pinned = true }: Setup = {}): Contestant<Broker & { readonly nats: Address }> {
  return natsContestant(async (group) => {
    const directory = group.directory(0);
    const file = join(directory, "nats.conf");
    const ports = await freePorts(2);
    const mqtt = { host: HOST, port: at(ports, 1) };
    // Each subscription takes several syncs, so a burst of them exceeds the default timeout of 5 s.
    const listener = `mqtt { listen: "${HOST}:${mqtt.port}", js_api_timeout: "60s" }`;
    writeFileSync(file, [...commonConfig("single", at(ports, 0), directory), listener, ""].join("\n"));
    await group.listen(mqtt.port, "nats-server", ["-c", file], { cpu: pinned ? SERVER_CPU : undefined });
    // NATS creates its MQTT streams when the first client connects, which must not be measured.
    await group.until(async () => {
      const { socket } = await connectMqtt({ ...mqtt, clientId: "first", onClose: () => undefined });
      socket.destroy();
      return true;
    });
    return { mqtt, nats: { host: HOST, port: at(ports, 0) } };
  });
}

function named(nodes: readonly Address[], name: string): Address {
  return at(nodes, Number(name.slice(1)));
}

export function nats(): Contestant<Store> {
  return contestantOf((nodes) => ({
    protocol: "nats",
    route: async (channel) => named(nodes, await createStream(at(nodes, 0), channel)),
    prove: (channel, acknowledged) => prove(at(nodes, 0), channel, acknowledged),
  }));
}

/** Returns a cluster of three nodes, in which every topic of the benchmark is a subject of the same stream. */
export function natsMembers(siteOf: (group: Group) => Site): Contestant<Members> {
  return contestantOf<Members>((nodes) => {
    let leader = "";
    return {
      protocol: "nats",
      async route(name, count) {
        leader = await createStream(at(nodes, 0), name, { subjects: [`${name}.*`] });
        return {
          channels: numbered(`${name}.`, count),
          nodes: leaderFirst(nodes, nodes.indexOf(named(nodes, leader))),
        };
      },
      async prove(name, _, acknowledged) {
        const { cluster } = await ask(at(nodes, 0), ({ streams }) => streams.info(name));
        return cluster?.leader === leader ? prove(at(nodes, 0), name, acknowledged) : "THE LEADER CHANGED";
      },
    };
  }, siteOf);
}

/**
 * Returns a cluster of three nodes with a key-value bucket. By default, NATS removes a key's old value at each write,
 * which Jangada does not do. With `keepsAll`, NATS keeps the old values too.
 */
export function natsBuckets(keepsAll: boolean): Contestant<Buckets> {
  const configOfBucket = (bucket: string): Partial<StreamConfig> => ({
    subjects: [`$KV.${bucket}.>`],
    max_msgs_per_subject: keepsAll ? -1 : 1,
    discard: DiscardPolicy.New,
    allow_direct: true,
    allow_rollup_hdrs: true,
    deny_delete: true,
  });
  const contestant = contestantOf<Buckets>((nodes) => ({
    protocol: "nats",
    route: async (bucket) =>
      named(nodes, await createStream(at(nodes, 0), `KV_${bucket}`, configOfBucket(bucket))),
    prove: (bucket, _, writes) => prove(at(nodes, 0), `KV_${bucket}`, writes, "last_seq"),
  }));
  return { ...contestant, name: `${contestant.name}, ${keepsAll ? "all values kept" : "key-value"}` };
}

/** Creates a durable consumer of three replicas, and returns its leader. */
async function addConsumer(nodes: readonly Address[], stream: string, name: string): Promise<Address> {
  const config = { durable_name: name, ack_policy: AckPolicy.Explicit, num_replicas: NODES };
  const { cluster } = await ask(at(nodes, 0), ({ consumers }) => consumers.add(stream, config));
  if (cluster?.leader === undefined) throw new Error("the consumer has no leader");
  return named(nodes, cluster.leader);
}

/** Returns a cluster of three nodes with a consumer. Its defaults match Jangada's: 1,000 messages in flight, for 30 s each. */
export function natsQueue(): Contestant<Queue> {
  return contestantOf((nodes) => ({
    protocol: "nats",
    route: async (channel) => named(nodes, await createStream(at(nodes, 0), channel)),
    addConsumer: (channel) => addConsumer(nodes, channel, channel),
    prove(channel, jobs) {
      const done = async (node: Address): Promise<number> =>
        (await ask(node, ({ consumers }) => consumers.info(channel, channel))).ack_floor.stream_seq;
      return judgeStored([at(nodes, 0)], done, jobs);
    },
  }));
}

/** Returns a cluster of three nodes, with a JetStream publisher connected to a follower of its stream. */
export function natsReplicas(): Contestant<Replicas> {
  return natsContestant<Replicas>(async (group) => {
    const nodes = await startThree(group, DIRECT);
    const indexOf = (name: string): number => nodes.indexOf(named(nodes, name));
    return {
      async connect(stream) {
        const follower = at(leaderFirst(nodes, indexOf(await createStream(at(nodes, 0), stream))), 1);
        const client = await connect({ servers: `${follower.host}:${follower.port}`, reconnect: false });
        const { streams } = await jetstreamManager(client, { checkAPI: false, timeout: REQUEST_MS });
        const publisher = jetstream(client);
        return {
          async leader() {
            const name = (await streams.info(stream)).cluster?.leader;
            if (name === undefined) throw new Error("the stream has no leader");
            if (named(nodes, name) === follower) throw new Error("the client's node became the leader");
            return at(group.children, indexOf(name));
          },
          async publish(msgID, payload, timeout) {
            await publisher.publish(stream, payload, { msgID, timeout });
          },
          async readAll() {
            // Retry, because the API is unavailable during an election if the killed node also led JetStream's metadata group.
            await group.until(() => streams.getMessage(stream, { seq: 1 }).then(() => true));
            const { state } = await streams.info(stream);
            const payloads: string[] = [];
            for (let seq = 1; seq <= state.last_seq; seq++) {
              const message = await streams.getMessage(stream, { seq });
              if (message !== null) payloads.push(message.string());
            }
            return payloads;
          },
          close: () => client.close(),
        };
      },
    };
  });
}
