/**
 * A load balancer that gives the cluster a single address, because Home Assistant accepts only one. New connections go
 * to the running nodes in turn. Like most balancers, it keeps the connections to a frozen node open.
 */
import type { Socket } from "node:net";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { type Route, TcpProxy } from "../../lib/tcp-proxy.ts";

const PROTOCOL_NAME = "MQTT";

export interface Connection {
  readonly node: ClusterNode;
  /** 4 for MQTT 3.1.1, and 5 for 5.0. */
  readonly level: number;
  readonly keepAliveSeconds: number;
}

export class Balancer {
  /** If this node is set and running, all new connections go to it. */
  preferred: ClusterNode | undefined;
  /** The latest connection that the balancer forwarded to a node. */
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
