/** The soak test's processes: three members, two of them with workers, and an edge. Authentication is on, and links can be cut. */
import { join } from "node:path";
import { type Account, Administrator } from "../../lib/accounts.ts";
import { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { ProxyNetwork } from "../../lib/proxy-network.ts";
import type { Address } from "../../lib/server.ts";
import { LoopbackTestbed, type Place } from "../../lib/testbed.ts";
import { WallClocks } from "../../lib/wall-clocks.ts";
import { WORKER_FLAGS } from "../harness/edges.ts";
import { probeArgs } from "./memory.ts";

/** The id of the node that is never restarted and has no worker processes, so that a slow leak shows there. */
export const LASTING_NODE = 1;
const MEMBERS = 3;
const EDGE = MEMBERS + 1;
/** The slots, which number the three members and the edge. A replacement member keeps the slot of the member that it replaces. */
export const SLOTS: readonly number[] = [0, 1, 2, 3];

export const RETENTION_MIB = 48;
export const SEGMENT_MIB = 17;
/** Small files and limits, so that the log and the store are trimmed many times in a run. */
const FLAGS = [
  ...["--log-segment-bytes", `${SEGMENT_MIB}MiB`, "--message-segment-bytes", `${SEGMENT_MIB}MiB`],
  ...["--snapshot-log-bytes", "34MiB", "--retention-bytes", `${RETENTION_MIB}MiB`],
];

export interface Site {
  readonly directory: string;
  /** The cluster. The HTTP addresses of its nodes include the administrator's login. */
  readonly cluster: Cluster;
  readonly edge: ClusterNode;
  readonly testbed: ProxyNetwork;
  readonly clocks: WallClocks;
}

/** Returns the path of a flag file. While that file exists, all members find their disks full. */
export function fullDiskFile(directory: string): string {
  return join(directory, "full-disk");
}

interface SiteOptions {
  /** The file of another build to run instead of this one. */
  readonly program?: string | undefined;
  /** The number of edges. The features' workloads use only the first. */
  readonly edges?: number;
  /** Whether the links have no proxies. They then cannot be cut, but do not depend on this process having time for them. */
  readonly isDirect?: boolean;
  /** The flags of the two members that have worker processes. */
  readonly workerFlags?: readonly string[];
}

export async function startSite(
  directory: string,
  { program, edges = 1, isDirect = false, workerFlags = WORKER_FLAGS }: SiteOptions = {},
): Promise<Site> {
  const loopback = LoopbackTestbed.withSecret(directory);
  let account: Account | undefined;
  const place = async (id: number): Promise<Place> => {
    const plain = await loopback.place(id);
    const http = {
      ...plain.http,
      get login(): Account | undefined {
        return account;
      },
    };
    const workers = id === LASTING_NODE || (id >= EDGE && id < EDGE + edges) ? [] : workerFlags;
    return { ...plain, ...(program && { program }), http, flags: [...plain.flags, ...workers] };
  };
  const testbed = new ProxyNetwork({ place });
  const network = isDirect ? Object.assign(new LoopbackTestbed(directory), { place }) : testbed;
  const clocks = new WallClocks(directory);
  const littleRoom = new URL("little-room.ts", import.meta.url);
  littleRoom.searchParams.set("while", fullDiskFile(directory));
  const nodeArgs = [...probeArgs(), ...clocks.nodeArgs, "--import", littleRoom.href];
  const cluster = await Cluster.start({ size: MEMBERS, testbed: network, flags: FLAGS, nodeArgs });
  const members: Address[] = [];
  for (const slot of SLOTS.slice(0, MEMBERS)) {
    const target = (): ClusterNode => cluster.nodes[slot] ?? cluster.node(LASTING_NODE);
    const relayed = () => testbed.relay(() => ({ id: target().id, address: target().http }), EDGE);
    members.push(isDirect ? target().http : await relayed());
  }
  // Add the administrator before the edge starts, so that the edge knows that user from its first request.
  account = (await Administrator.first(cluster.node(LASTING_NODE).http)).account;
  const edge = await cluster.addEdge({ members });
  while (cluster.edges.length < edges) await cluster.addEdge({ members });
  return { directory, cluster, edge, testbed, clocks };
}
