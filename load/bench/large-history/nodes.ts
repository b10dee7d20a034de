/** Runs the nodes of the large-history benchmark, each under a memory limit and a limit of open files. */
import { readdirSync, readFileSync } from "node:fs";
import { afterShell } from "../../campaigns/faults/tool-testbed.ts";
import type { MemoryGroups } from "../../campaigns/harness/memory-groups.ts";
import { ClusterNode } from "../../lib/cluster-node.ts";
import { cpuSeconds } from "../../lib/machine.ts";
import { LoopbackTestbed } from "../../lib/testbed.ts";

export const MEMORY_MIB = 256;
export const OPEN_FILES = 1_024;

export interface NodePlan {
  readonly directory: string;
  readonly program: string;
  readonly groups: MemoryGroups;
  /** The value of `--retention-bytes`. */
  readonly limitMib: number;
  readonly nextId: () => number;
}

/** Returns a node that has not been started. It uses the data that an earlier node with this id left in the directory. */
export async function limitedNode(plan: NodePlan, id: number, flags: string[] = []): Promise<ClusterNode> {
  const place = await new LoopbackTestbed(plan.directory).place(id);
  const launcher = [...plan.groups.add(MEMORY_MIB), ...afterShell(`ulimit -n ${OPEN_FILES}`)];
  const retention = ["--retention-bytes", `${plan.limitMib}MiB`, "--retention-age", "3650d"];
  return new ClusterNode(id, { ...place, launcher, program: plan.program }, [...retention, ...flags]);
}

/** The work that a process has done. Unlike wall time, it hardly depends on what else runs on the machine. */
export interface Work {
  readonly cpuSeconds: number;
  /** The bytes that it has read from files and sockets, whether or not they were cached. */
  readonly readMib: number;
}

export function workOf({ child: { pid } }: ClusterNode, before: Work = { cpuSeconds: 0, readMib: 0 }): Work {
  const readBytes = Number(/^rchar: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, "utf8"))?.[1]);
  return { cpuSeconds: cpuSeconds(pid) - before.cpuSeconds, readMib: readBytes / 2 ** 20 - before.readMib };
}

export function openFiles({ child: { pid } }: ClusterNode): number {
  return readdirSync(`/proc/${pid}/fd`).length;
}
