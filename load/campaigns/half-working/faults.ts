/** The faults with which one member half works. The network faults affect only its traffic with its peers. */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import type { Cut } from "../../lib/testbed.ts";
import { openClient } from "../harness/strict-client.ts";
import type { ImpairableTestbed } from "./testbed.ts";

type Repair = () => unknown;

export interface Fault {
  /** Injects the fault, and resolves with the function that repairs it. */
  readonly inject: (victim: ClusterNode, testbed: ImpairableTestbed) => Promise<Repair>;
  readonly hasSmallDisks?: boolean;
  /** Whether a problem about the member's load, such as `busy`, is a right diagnosis. */
  readonly causesLoad?: boolean;
  /** Whether the member itself has to keep acknowledging publishes, because it needs nothing that the fault takes away. */
  readonly mustServe?: boolean;
}

const PACKET_BYTES_MAX = 1_400;
const LOST_SHARE = 0.3;
const SLOW_LINK_KBIT = 50;
/** The fraction of a core that a starved member gets. It is enough for heartbeats, but not for the load. */
const STARVED_SHARE = 0.01;
/** The number of devices that connect at once when the reader stalls. Their lines fill the pipe, so the fault takes effect. */
const DEVICES_AT_FIRST = 200;
/** The rate of further devices. Each causes two log lines, and a node logs at most 100 such lines a second. */
const DEVICES_PER_SECOND = 50;
/** The length of the devices' client ids. Long ids fill the buffers of the log sooner. */
const CLIENT_ID_LENGTH = 200;

function dropping(cut: Cut, ...match: readonly string[]): Fault {
  return {
    async inject({ id }, { network }) {
      await network.drop(id, cut, ...match);
      return () => network.heal();
    },
  };
}

/** Keeps connecting devices to a node and disconnecting them, until the returned function is called. */
function connectDevices({ mqtt }: ClusterNode): () => void {
  let count = 0;
  const connect = (): void => {
    openClient(mqtt, { clientId: `device-${count++}-`.padEnd(CLIENT_ID_LENGTH, "x") }).then(
      (client) => client.disconnect(),
      // A node that its log blocks accepts no device, and the campaign's checks report that.
      () => undefined,
    );
  };
  while (count < DEVICES_AT_FIRST) connect();
  const timer = setInterval(connect, 1_000 / DEVICES_PER_SECOND).unref();
  return () => clearInterval(timer);
}

export const FAULTS = {
  "large-packets": dropping("both", "-m", "length", "--length", `${PACKET_BYTES_MAX + 1}:65535`),
  "drop-inbound": dropping("hearing"),
  "drop-outbound": dropping("speaking"),
  "packet-loss": dropping("both", "-m", "statistic", "--mode", "random", "--probability", String(LOST_SHARE)),
  "slow-link": {
    async inject({ id }, { network }) {
      await network.throttle(id, SLOW_LINK_KBIT);
      return () => network.heal();
    },
  },
  "hung-disk": {
    async inject({ id }, { disks }) {
      disks.inject(id, "hang");
      return () => disks.repair(id);
    },
  },
  "full-disk": {
    hasSmallDisks: true,
    async inject({ id }, { smallDisks }) {
      await smallDisks.fill(id);
      return () => smallDisks.free(id);
    },
  },
  stopped: {
    async inject(victim) {
      victim.pause();
      return () => victim.resume();
    },
  },
  "starved-cpu": {
    causesLoad: true,
    async inject({ child }, { cpus }) {
      cpus.limit(child.pid, STARVED_SHARE);
      return () => cpus.release();
    },
  },
  "unread-log": {
    mustServe: true,
    async inject(victim) {
      victim.child.stallOutput(true);
      const stopDevices = connectDevices(victim);
      return () => {
        stopDevices();
        victim.child.stallOutput(false);
      };
    },
  },
} satisfies Record<string, Fault>;

export type FaultName = keyof typeof FAULTS;
export const FAULT_NAMES = Object.keys(FAULTS) as FaultName[];
