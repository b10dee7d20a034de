/** A testbed in which each node has its own network namespace, and a disk and a CPU share that can be impaired. */

import { Cluster } from "../../lib/cluster.ts";
import type { Cut, Place, Testbed } from "../../lib/testbed.ts";
import { FailingDiskTestbed, SmallDiskTestbed, shimUnavailable } from "../faults/failing-disk.ts";
import { NamespaceTestbed, namespacesUnavailable } from "../faults/namespaces.ts";
import { CpuGroups } from "../harness/cpu-groups.ts";

export interface Setup {
  /** The directory for the nodes' data and logs. */
  readonly directory: string;
  /** The built file that the nodes run. */
  readonly program: string;
  /** Whether each node's data is on a small tmpfs, which can be filled. Otherwise it is on the real disk. */
  readonly hasSmallDisks?: boolean | undefined;
  readonly flags?: readonly string[];
}

/** These flags keep the data small that remains after a failed case. */
const SMALL_FILES = ["--log-segment-bytes", "17MiB", "--message-segment-bytes", "17MiB"];

export class ImpairableTestbed implements Testbed {
  readonly network: NamespaceTestbed;
  readonly disks: FailingDiskTestbed;
  readonly smallDisks: SmallDiskTestbed;
  readonly cpus = new CpuGroups();
  readonly #setup: Setup;

  private constructor(setup: Setup, disks: FailingDiskTestbed, network: NamespaceTestbed) {
    this.#setup = setup;
    this.disks = disks;
    this.network = network;
    this.smallDisks = new SmallDiskTestbed(setup.directory);
  }

  static async create(setup: Setup): Promise<ImpairableTestbed> {
    const lacking = namespacesUnavailable() ?? shimUnavailable();
    if (lacking !== null) throw new Error(lacking);
    const disks = await FailingDiskTestbed.create(setup.directory);
    return new ImpairableTestbed(setup, disks, await NamespaceTestbed.create(setup.directory));
  }

  async place(id: number): Promise<Place> {
    const { program, hasSmallDisks } = this.#setup;
    const place = await this.network.place(id);
    await this.network.disableSegmentationOffload(id);
    const { launcher } = await this.disks.place(id);
    const { dataDir } = hasSmallDisks ? await this.smallDisks.place(id) : place;
    return { ...place, program, dataDir, launcher: [...place.launcher, ...launcher] };
  }

  cut(id: number, cut: Cut): Promise<void> {
    return this.network.drop(id, cut);
  }

  heal(): Promise<void> {
    return this.network.heal();
  }

  async close(): Promise<void> {
    for (const part of [this.cpus, this.smallDisks, this.disks, this.network]) await part.close();
  }
}

/** Starts three members on a new testbed, calls `run`, and then removes everything but the files in the directory. */
export async function withCluster<Result>(
  setup: Setup,
  run: (cluster: Cluster, testbed: ImpairableTestbed) => Promise<Result>,
): Promise<Result> {
  const testbed = await ImpairableTestbed.create(setup);
  try {
    const flags = [...SMALL_FILES, ...(setup.flags ?? [])];
    const cluster = await Cluster.start({ size: 3, testbed, flags });
    return await run(cluster, testbed).finally(() => {
      // A process with a CPU limit would take seconds to exit.
      testbed.cpus.release();
      return cluster.close();
    });
  } finally {
    await testbed.close();
  }
}
