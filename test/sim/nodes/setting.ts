/** Defines `Setting`, which all simulated nodes of a run share, and `Host`, which a simulated node passes to each of its processes. */
import type { CrashPoint } from "../../../cluster/ready-loop.ts";
import type { Random } from "../../../src/base/runtime/random.ts";
import type { CorePorts } from "../../../src/node/ports.ts";
import type { JoinTicket, NewMember } from "../../../src/replica/cluster-control.ts";
import type { OtherBroker } from "../bridge/other-broker.ts";
import type { History } from "../checkers/history.ts";
import type { Ledger } from "../checkers/ledger.ts";
import type { SimEndpoint } from "../consumers/sim-endpoint.ts";
import type { Seams } from "../disks/seams.ts";
import type { SimDisk } from "../disks/sim-disk.ts";
import type { Strokes } from "../faults/strokes.ts";
import type { Profile } from "../profile.ts";
import type { Scope } from "../world/event-queue.ts";
import type { SimClock } from "../world/sim-clock.ts";
import type { SimNetwork } from "../world/sim-network.ts";
import type { World } from "../world/world.ts";

/** The context that all processes of a run share. */
export interface Setting {
  readonly world: World;
  readonly profile: Profile;
  readonly seams: Seams;
  readonly network: SimNetwork;
  readonly history: History;
  readonly ledger: Ledger;
  readonly endpoint: SimEndpoint;
  readonly otherBroker: OtherBroker;
  readonly strokes: Strokes;
}

/** Scales a publisher's or reader's pause of `ms`. Pauses are longer after the fault phase. */
export function calmly({ world, profile }: Setting, ms: number): number {
  return world.isCalm ? profile.calmFactor * ms : ms;
}

/** How a node entered the cluster. */
export type Arrival = "founds" | "joins as voter" | "joins as learner";

/** The context that a process gets from its simulated node. */
export interface Host {
  readonly id: string;
  readonly setting: Setting;
  readonly scope: Scope;
  readonly clock: SimClock;
  readonly disk: SimDisk;
  readonly directory: CorePorts["directory"];
  readonly arrival: Arrival;
  readonly random: Random;
  /** A number that increases each time the node starts. */
  readonly incarnation: number;
  /** The newest cluster version that this process's build supports. */
  readonly clusterVersion: number;
  /** Sends the join request to members until one accepts it. */
  readonly join: (member: NewMember) => Promise<JoinTicket>;
  /** Called at each named crash point. It may crash the process. */
  readonly onCrashPoint: (point: CrashPoint) => void;
  /** Called when the process stops because the node may no longer be a member. */
  readonly onExpelled: (code: string) => void;
  /** Returns whether an injected disk fault explains the error, so that the process may log it or stop. */
  readonly explains: (error: unknown) => boolean;
  /** Called when the process stops because of a disk fault. */
  readonly onDiskFailed: (error: Error) => void;
}
