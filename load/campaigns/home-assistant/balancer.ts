/**
 * A load balancer that gives the cluster a single address, because Home Assistant accepts only one. New connections go
 * to the running nodes in turn. Like most balancers, it keeps the connections to a frozen node open.
 */
import type { Socket } from "node:net";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { type Route, TcpProxy } from "../../lib/tcp-proxy.ts";

/** The response with which a broker that supports only MQTT 3.1.1 refuses a 5.0 CONNECT. */
const UNACCEPTABLE_VERSION = Buffer.from([0x20, 2, 0, 1]);
const PROTOCOL_NAME = "MQTT";

export interface Connection {
  readonly node: ClusterNode;
  /** 4 for MQTT 3.1.1, and 5 for 5.0. */
  readonly level: number;
  readonly keepAliveSeconds: number;
}

export class Balancer {
  /** Whether to refuse MQTT 5.0. Home Assistant uses 5.0 whenever it can, so this is the only way to test it with 3.1.1. */
  refusesVersion5 = false;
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
