/** Redis: XADD to the primary of two replicas, all three with an append-only file that is synced on every write. */
import type { Address } from "../../lib/server.js";
import { askRedis } from "../../wires/redis.js";
import { type Contestant, freePorts, type Group, HOST, installed } from "../contestants.js";
import { at, judgeStored, NODES, type Store } from "./store.js";

async function start(group: Group): Promise<Store> {
  const ports = await freePorts(NODES);
  const nodes = ports.map((port): Address => ({ host: HOST, port }));
  for (const [index, port] of ports.entries()) {
    await group.spawn("redis-server", [
      ...["--port", String(port), "--bind", HOST, "--dir", group.directory(index)],
      ...["--appendonly", "yes", "--appendfsync", "always", "--save", ""],
      // Else the first copy to a replica waits 5 s for more replicas.
      ...["--repl-diskless-sync-delay", "0"],
      ...(index === 0 ? [] : ["--replicaof", `${HOST} ${at(ports, 0)}`]),
    ]);
  }
  const primary = at(nodes, 0);
  const replication = (): Promise<string> => askRedis(primary, "INFO", "replication");
  await group.until(async () => (await replication()).match(/state=online/g)?.length === NODES - 1);
  return {
    protocol: "redis",
    route: async () => primary,
    async prove(channel, acknowledged) {
      const proof = await judgeStored(
        nodes,
        (node) => askRedis(node, "XLEN", channel).then(Number),
        acknowledged,
      );
      await askRedis(primary, "DEL", channel);
      return proof;
    },
  };
}

export function redis(): Contestant<Store> {
  return { key: "redis", name: "Redis", ...installed("redis-server"), start };
}
