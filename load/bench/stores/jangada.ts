/** Starts a Jangada cluster with default settings, so a majority syncs every write before it is acknowledged. */
import { type ConsumerView, JSON_BODY } from "../../lib/consumer-api.ts";
import { askOnce, HttpConnection, readHistory, topicPath } from "../../lib/http-client.ts";
import { IDLE_TRANSACTION } from "../../lib/retained-api.ts";
import type { Address, Server } from "../../lib/server.ts";
import { waitUntil } from "../../lib/support.ts";
import { sequenceIn, WARM_UP_BASE } from "../clients/sequence.ts";
import { type Build, builds, type Contestant, freePorts, type Group, HOST } from "../contestants.ts";
import type { Settings } from "../rounds.ts";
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

const LEADER_MS = 20_000;
/** The most messages that a check reads back from every node. Longer topics are only counted. */
const READ_WHOLE_MAX = 5_000;

interface TopicView {
  readonly nextOffset: number;
  readonly newestId: string | null;
}

async function askJson<Shape>(address: Address, path: string): Promise<Shape | null> {
  const answer = await askOnce(address, "GET", path);
  return answer.status === 200 ? (JSON.parse(answer.body) as Shape) : null;
}

/** Returns the leader's index once all nodes agree on it. Throws after a timeout. */
export async function leaderOf(servers: readonly Server[]): Promise<number> {
  let leader: string | null = null;
  const agreed = async (): Promise<boolean> => {
    const views = await Promise.all(
      servers.map(({ http }) =>
        askJson<{ leaderId: string | number | null }>(http, "/cluster?consistency=local"),
      ),
    );
    const named = new Set(views.map((view) => String(view?.leaderId ?? "")));
    leader = [...named][0] ?? "";
    return named.size === 1 && leader !== "";
  };
  if (!(await waitUntil(agreed, LEADER_MS, 100))) throw new Error("the nodes agree on no leader");
  return Number(leader) - 1;
}

/** Checks that a node has a topic's messages in order and without gaps. Returns the first error, or null. */
async function readWhole(http: Address, topic: string): Promise<string | null> {
  const connection = new HttpConnection(http);
  let next = 0;
  let wrong: string | null = null;
  try {
    await readHistory(connection, topic, (record) => {
      if (record.offset !== next || sequenceIn(record.payload ?? "") !== WARM_UP_BASE + next) {
        wrong ??= `offset ${record.offset} holds something else`;
      }
      next += 1;
    });
  } finally {
    connection.close();
  }
  return wrong;
}

async function prove(servers: readonly Server[], topic: string, acknowledged: number): Promise<string> {
  const look = ({ http }: Server): Promise<TopicView | null> =>
    askJson(http, `${topicPath(topic)}?consistency=local`);
  const counted = await judgeStored(servers, async (one) => (await look(one))?.nextOffset ?? 0, acknowledged);
  if (counted !== "ok") return counted;
  const views = await Promise.all(servers.map(look));
  if (new Set(views.map((view) => view?.newestId)).size > 1) return "POSITIONS DIFFER";
  if (acknowledged > READ_WHOLE_MAX) return "ok";
  const found = await Promise.all(servers.map(({ http }) => readWhole(http, topic)));
  return found.find((wrong) => wrong !== null) ?? "ok";
}

/** Checks that every node has `expected` messages in these topics, and that the leader has not changed. */
async function proveTopics(
  servers: readonly Server[],
  leader: number,
  topics: readonly string[],
  expected: number,
): Promise<string> {
  const stored = async ({ http }: Server): Promise<number> => {
    const connection = new HttpConnection(http);
    let sum = 0;
    try {
      for (const topic of topics) {
        const { status, body } = await connection.ask("GET", `${topicPath(topic)}?consistency=local`);
        if (status === 200) sum += (JSON.parse(body) as TopicView).nextOffset;
      }
    } finally {
      connection.close();
    }
    return sum;
  };
  return (await leaderOf(servers)) === leader ? judgeStored(servers, stored, expected) : "THE LEADER CHANGED";
}

export async function startThree(
  group: Group,
  build: Build,
  { launcher, link }: Site = DIRECT,
): Promise<readonly Server[]> {
  const peerPorts = await freePorts(NODES);
  const dialled = await link(peerPorts);
  const founders = dialled.map((port, index) => `${index + 1}=${HOST}:${port}`).join(",");
  const starting = peerPorts.map((port, index) => {
    const flags = ["--node-id", String(index + 1), "--initial-cluster", founders];
    if (dialled[index] !== port)
      flags.push("--peer-port", String(port), "--peer-advertise", `${HOST}:${dialled[index]}`);
    return group.serve({ ...build, launcher, flags }, index);
  });
  // Wait for every start to finish, so that a failed start does not leave the other nodes running.
  await Promise.allSettled(starting);
  return Promise.all(starting);
}

/** Returns a cluster of three nodes, with the publisher connected to the leader. */
export function jangadaStore(settings: Settings): Contestant<Store>[] {
  return builds(settings, "", async (group, build) => {
    const servers = await startThree(group, build);
    let leader = 0;
    return {
      protocol: "mqtt",
      async route() {
        leader = await leaderOf(servers);
        return at(servers, leader).mqtt;
      },
      async prove(channel, acknowledged) {
        const proof = await prove(servers, channel, acknowledged);
        // Reject the run if the leader has changed, because the publisher was then measured on a follower.
        return proof === "ok" && (await leaderOf(servers)) !== leader ? "THE LEADER CHANGED" : proof;
      },
    };
  });
}

export function jangadaMembers(settings: Settings, siteOf: (group: Group) => Site): Contestant<Members>[] {
  return builds(settings, "", async (group, build) => {
    const servers = await startThree(group, build, siteOf(group));
    let leader = 0;
    return {
      protocol: "mqtt",
      async route(name, count) {
        leader = await leaderOf(servers);
        return {
          channels: numbered(`${name}/`, count),
          nodes: leaderFirst(servers, leader).map(({ mqtt }) => mqtt),
        };
      },
      prove: (name, count, acknowledged) =>
        proveTopics(servers, leader, numbered(`${name}/`, count), acknowledged),
    };
  });
}

/** Returns a cluster of three nodes, with the writers connected to the leader. Each key is a topic below the bucket's name. */
export function jangadaBuckets(settings: Settings, protocol: "mqtt" | "http"): Contestant<Buckets>[] {
  return builds(settings, `, ${protocol.toUpperCase()}`, async (group, build) => {
    const servers = await startThree(group, build);
    // A new cluster rejects conditional writes until it knows that all members support them.
    for (const { http } of servers)
      await group.until(async () => (await askOnce(http, ...IDLE_TRANSACTION)).status === 201);
    let leader = 0;
    return {
      protocol,
      async route() {
        leader = await leaderOf(servers);
        return at(servers, leader)[protocol];
      },
      prove: (bucket, keys, writes) => proveTopics(servers, leader, numbered(`${bucket}/`, keys), writes),
    };
  });
}

/** Returns a cluster of three nodes, with the job workers connected to the leader. */
export function jangadaQueue(settings: Settings): Contestant<Queue>[] {
  return builds(settings, "", async (group, build) => {
    const servers = await startThree(group, build);
    let leader = 0;
    return {
      protocol: "http",
      route: async () => at(servers, await leaderOf(servers)).http,
      async addConsumer(channel) {
        leader = await leaderOf(servers);
        const { http } = at(servers, leader);
        const consumer = JSON.stringify({ filters: [channel], from: "earliest" });
        const { status, body } = await askOnce(http, "PUT", `/consumers/${channel}`, consumer, JSON_BODY);
        if (status !== 201) throw new Error(`no consumer: ${status} ${body}`);
        return http;
      },
      async prove(channel, jobs) {
        const done = async ({ http }: Server): Promise<number> => {
          const view = await askJson<ConsumerView>(http, `/consumers/${channel}`);
          return view?.lag === 0 ? view.done : 0;
        };
        return (await leaderOf(servers)) === leader ? judgeStored(servers, done, jobs) : "THE LEADER CHANGED";
      },
    };
  });
}

/** Returns a cluster of three nodes, with an HTTP publisher connected to a follower. */
export function jangadaReplicas(settings: Settings): Contestant<Replicas>[] {
  return builds<Replicas>(settings, "", async (group, build) => {
    const servers = await startThree(group, build);
    return {
      async connect(topic) {
        const follower = at(leaderFirst(servers, await leaderOf(servers)), 1);
        const reader = new HttpConnection(follower.http);
        return {
          async leader() {
            const leader = at(servers, await leaderOf(servers));
            if (leader === follower) throw new Error("the client's node became the leader");
            return leader.child;
          },
          async publish(key, payload, timeoutMs) {
            const connection = new HttpConnection(follower.http, timeoutMs);
            const { status, body } = await connection
              .ask("POST", `${topicPath(topic)}/messages`, payload, { ...JSON_BODY, "idempotency-key": key })
              .finally(() => connection.close());
            if (status !== 200 && status !== 201) throw new Error(`${status} ${body}`);
          },
          async readAll() {
            const payloads: string[] = [];
            await readHistory(reader, topic, ({ payload = "" }) => payloads.push(payload));
            return payloads;
          },
          close: async () => reader.close(),
        };
      },
    };
  });
}
