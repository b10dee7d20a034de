/** etcd: one put with a key of its own for each publish, to the leader. */
import type { Address } from "../../lib/server.js";
import { type Contestant, freePorts, type Group, HOST, installed } from "../contestants.js";
import { at, judgeStored, NODES, type Store } from "./store.js";

/** The default of 2 GiB could stop a long run. */
const QUOTA_BYTES = 8 * 1024 ** 3;

async function isLeader({ host, port }: Address): Promise<boolean> {
  try {
    const answer = await fetch(`http://${host}:${port}/metrics`);
    return /^etcd_server_is_leader 1$/m.test(await answer.text());
  } catch {
    return false;
  }
}

async function leaderOf(nodes: readonly Address[]): Promise<Address | undefined> {
  const leads = await Promise.all(nodes.map(isLeader));
  return nodes[leads.indexOf(true)];
}

/** Keys of a channel in a node's own store. */
async function countKeys({ host, port }: Address, channel: string): Promise<number> {
  const encode = (text: string): string => Buffer.from(text).toString("base64");
  const answer = await fetch(`http://${host}:${port}/v3/kv/range`, {
    method: "POST",
    // "0" follows "/": the range is all keys below the channel.
    body: JSON.stringify({
      key: encode(`${channel}/`),
      range_end: encode(`${channel}0`),
      count_only: true,
      serializable: true,
    }),
  });
  const { count } = (await answer.json()) as { count?: string };
  return Number(count ?? 0);
}

async function startThree(group: Group): Promise<readonly Address[]> {
  const ports = await freePorts(2 * NODES);
  const [clients, peers] = [ports.slice(0, NODES), ports.slice(NODES)];
  const founders = peers.map((port, index) => `e${index}=http://${HOST}:${port}`).join(",");
  for (const [index, port] of clients.entries()) {
    const [client, peer] = [`http://${HOST}:${port}`, `http://${HOST}:${at(peers, index)}`];
    await group.spawn("etcd", [
      ...["--name", `e${index}`, "--data-dir", group.directory(index)],
      ...["--listen-client-urls", client, "--advertise-client-urls", client],
      ...["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer],
      ...["--initial-cluster", founders, "--initial-cluster-state", "new"],
      ...["--quota-backend-bytes", String(QUOTA_BYTES), "--log-level", "error"],
    ]);
  }
  return clients.map((port) => ({ host: HOST, port }));
}

export function etcd(): Contestant<Store> {
  const start = async (group: Group): Promise<Store> => {
    const nodes = await startThree(group);
    await group.until(async () => (await leaderOf(nodes)) !== undefined);
    return {
      protocol: "etcd",
      route: async () => (await leaderOf(nodes)) ?? at(nodes, 0),
      prove: (channel, acknowledged) => judgeStored(nodes, (node) => countKeys(node, channel), acknowledged),
    };
  };
  return { key: "etcd", name: "etcd", ...installed("etcd"), start };
}
