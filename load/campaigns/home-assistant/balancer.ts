/**
 * One address for a cluster, since Home Assistant takes only one. New connections go to the running nodes in turn. Like most
 * balancers, it leaves the connections to a frozen node open.
 */
import type { Socket } from "node:net";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { type Route, TcpProxy } from "../../lib/tcp-proxy.js";

/** The answer of a broker that has only 3.1.1 to a CONNECT of 5.0. */
const UNACCEPTABLE_VERSION = Buffer.from([0x20, 2, 0, 1]);
const PROTOCOL_NAME = "MQTT";

export interface Connection {
  readonly node: ClusterNode;
  /** 4 for MQTT 3.1.1, and 5 for 5.0. */
  readonly level: number;
  readonly keepAliveSeconds: number;
}

export class Balancer {
  /** Home Assistant changes to 5.0 wherever it can, so only a refusal keeps it at 3.1.1. */
  refusesVersion5 = false;
  /** While it is set, new connections go to this node if it runs. */
  preferred: ClusterNode | undefined;
  /** The latest connection that was passed on. */
  last: Connection | undefined;
  readonly #cluster: Cluster;
  #proxy!: TcpProxy;
  #turn = 0;

  private constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  static async open(cluster: Cluster): Promise<Balancer> {
    const balancer = new Balancer(cluster);
    balancer.#proxy = await TcpProxy.start((client, first) => balancer.#route(client, first));
    return balancer;
  }

  get port(): number {
    return this.#proxy.address.port;
  }

  close(): void {
    this.#proxy.close();
  }

  #route(client: Socket, first: Buffer): Route | undefined {
    const levelAt = first.indexOf(PROTOCOL_NAME) + PROTOCOL_NAME.length;
    const level = first[levelAt] ?? 0;
    const node = this.#next();
    if (node === undefined) return void client.destroy();
    if (level === 5 && this.refusesVersion5) return void client.end(UNACCEPTABLE_VERSION);
    const keepAliveSeconds = first.length < levelAt + 4 ? 0 : first.readUInt16BE(levelAt + 2);
    this.last = { node, level, keepAliveSeconds };
    return { to: node.mqtt };
  }

  #next(): ClusterNode | undefined {
    const nodes = this.#cluster.running.filter(({ paused }) => !paused);
    this.#turn += 1;
    return nodes.find((node) => node === this.preferred) ?? nodes[this.#turn % nodes.length];
  }
}
