/**
 * Lists the resource limits of the replicated state and of a single node, each with its current usage and
 * advice on what to do when it is reached.
 */
import { SYSTEM_TOPICS, type TopicPool } from "../../../base/topic-names/topic-pool.ts";
import type { Evictor } from "../../../replica/admission/pending-evictions.ts";
import { FEATURES } from "../../../state-machine/features.ts";
import type { Machine } from "../../../state-machine/machine.ts";
import type { LimitUsage } from "./problems.ts";

const POOL_OF_SUBJECT: Readonly<Record<string, TopicPool>> = {
  topics: "topics",
  [SYSTEM_TOPICS]: "systemTopics",
};

export function stateLimitUsage(machine: Machine, topicsMax: number, evictor?: Evictor): LimitUsage[] {
  const rows = FEATURES.flatMap((feature) => feature.ceilings?.(machine, { topicsMax }) ?? []);
  return rows.map(([subject, used, max, remedy]) => {
    const pool = used >= max ? POOL_OF_SUBJECT[subject] : undefined;
    const makesRoom = pool !== undefined && evictor?.mayMakeRoom({ of: pool, amount: 1 + used - max });
    return { subject, used, max, remedy, isReplicated: true, ...(makesRoom && { makesRoom }) };
  });
}

const NODE_REMEDIES = {
  "MQTT clients": "Move clients to other nodes, or raise `--max-connections`.",
  "HTTP connections": "Move clients to other nodes, or raise `--max-connections`.",
  sockets: "Raise the limit of open files (`LimitNOFILE`, `ulimit -n`), and restart the node.",
  "bytes of connection buffers":
    "Look for slow clients, move clients to other nodes, or give the node more memory.",
  "commands waiting for commit": "Publish in batches, spread publishers over the nodes, and check the disks.",
};

export function nodeLimitUsage(subject: keyof typeof NODE_REMEDIES, used: number, max: number): LimitUsage {
  return { subject, used, max, remedy: NODE_REMEDIES[subject] };
}
