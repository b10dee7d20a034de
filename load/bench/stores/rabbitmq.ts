/** RabbitMQ: a quorum queue of three members with publisher confirms, published to on the node that leads it. */
import { realpathSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { findProgram } from "../../lib/paths.js";
import type { Address } from "../../lib/server.js";
import { countQueue } from "../../wires/amqp.js";
import { type Contestant, freePorts, type Group, HOST, installed } from "../contestants.js";
import { at, judgeStored, NODES, type Store } from "./store.js";

interface Ports {
  readonly amqp: readonly number[];
  readonly distribution: readonly number[];
  readonly mapper: number;
}

function nodeName(index: number): string {
  return `jangada-bench-${index + 1}@localhost`;
}

/** The real start script beside what PATH finds: Debian's wrapper would change to a user of its own. */
function startScript(): string | null {
  const found = findProgram("rabbitmq-server");
  return found === null ? null : join(dirname(realpathSync(found)), "rabbitmq-server");
}

/** Everything that a node would else look for in the directories of an installed service. */
function environment(group: Group, ports: Ports, index: number): Record<string, string> {
  const directory = group.directory(index);
  const port = at(ports.distribution, index);
  return {
    HOME: directory,
    ERL_EPMD_PORT: String(ports.mapper),
    ERL_EPMD_ADDRESS: HOST,
    RABBITMQ_NODENAME: nodeName(index),
    RABBITMQ_NODE_IP_ADDRESS: HOST,
    RABBITMQ_NODE_PORT: String(at(ports.amqp, index)),
    RABBITMQ_DIST_PORT: String(port),
    RABBITMQ_MNESIA_BASE: join(directory, "data"),
    RABBITMQ_LOG_BASE: join(directory, "log"),
    RABBITMQ_LOGS: "-",
    RABBITMQ_CONF_ENV_FILE: join(directory, "none.conf"),
    RABBITMQ_CONFIG_FILE: join(directory, "rabbitmq.conf"),
    RABBITMQ_ENABLED_PLUGINS_FILE: join(directory, "plugins"),
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: `-setcookie jangada-bench -kernel inet_dist_use_interface {127,0,0,1}`,
    // The script becomes the server, so that the server is ended by our own child's pid.
    RABBITMQ_ALLOW_INPUT: "1",
  };
}

/** The first node founds the cluster, the others join it as they start. */
function configOf(index: number): string {
  const lines = ["log.console.level = error"];
  if (index > 0) {
    lines.push("cluster_formation.peer_discovery_backend = classic_config");
    for (let other = 0; other < NODES; other++) {
      lines.push(`cluster_formation.classic_config.nodes.${other + 1} = ${nodeName(other)}`);
    }
  }
  return `${lines.join("\n")}\n`;
}

async function startThree(group: Group, script: string): Promise<readonly Address[]> {
  const free = await freePorts(2 * NODES + 1);
  const ports: Ports = {
    amqp: free.slice(0, NODES),
    distribution: free.slice(NODES, 2 * NODES),
    mapper: at(free, 2 * NODES),
  };
  // Erlang's port mapper would start by itself and stay: here it is a child like the others.
  await group.listen(ports.mapper, "epmd", ["-port", String(ports.mapper), "-address", HOST]);
  for (const [index, port] of ports.amqp.entries()) {
    const directory = group.directory(index);
    writeFileSync(join(directory, "rabbitmq.conf"), configOf(index));
    writeFileSync(join(directory, "plugins"), "[].\n");
    await group.listen(port, script, [], { env: environment(group, ports, index) });
  }
  return ports.amqp.map((port) => ({ host: HOST, port }));
}

export function rabbitmq(): Contestant<Store> {
  const script = startScript() ?? "rabbitmq-server";
  const start = async (group: Group): Promise<Store> => {
    const nodes = await startThree(group, script);
    return {
      protocol: "amqp",
      // A queue is led by the node that it was declared on; another node counts it.
      route: async () => at(nodes, 0),
      async prove(channel, acknowledged) {
        const proof = await judgeStored(
          [at(nodes, 1)],
          (node) => countQueue(node, channel, false),
          acknowledged,
        );
        await countQueue(at(nodes, 0), channel, true);
        return proof;
      },
    };
  };
  return {
    key: "rabbitmq",
    name: "RabbitMQ",
    ...installed("rabbitmq-server", () => realpathSync(script)),
    start,
  };
}
