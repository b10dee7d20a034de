/** What a run has once and all its nodes share, and what one life is told of its node. */
import type { CrashPoint } from "../../cluster/ready-loop.js";
import type { Random } from "../../src/base/runtime/random.js";
import type { CorePorts } from "../../src/node/ports.js";
import type { JoinTicket, NewMember } from "../../src/replica/cluster-control.js";
import type { OtherBroker } from "./bridge/other-broker.js";
import type { SimEndpoint } from "./consumers/sim-endpoint.js";
import type { Scope } from "./event-queue.js";
import type { History } from "./history.js";
import type { Ledger } from "./ledger.js";
import type { Profile } from "./profile.js";
import type { Seams } from "./seams.js";
import type { SimClock } from "./sim-clock.js";
import type { SimDisk } from "./sim-disk.js";
import type { SimNetwork } from "./sim-network.js";
import type { Strokes } from "./strokes.js";
import type { World } from "./world.js";

/** What all lives of all nodes have in common. */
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

/** How long publishers and readers take for what takes them `ms` while there are faults. */
export function calmly({ world, profile }: Setting, ms: number): number {
  return world.isCalm ? profile.calmFactor * ms : ms;
}

/** How a node came to the group. */
export type Arrival = "founds" | "joins as voter" | "joins as learner";

/** What a life knows of its node. */
export interface Host {
  readonly id: string;
  readonly setting: Setting;
  readonly scope: Scope;
  readonly clock: SimClock;
  readonly disk: SimDisk;
  readonly directory: CorePorts["directory"];
  readonly arrival: Arrival;
  readonly random: Random;
  /** Kept durably by the node: above that of every earlier life. */
  readonly incarnation: number;
  /** The newest that this build knows. */
  readonly behaviour: number;
  /** Asks the members until one lets it join. */
  readonly join: (member: NewMember) => Promise<JoinTicket>;
  /** May end the life. */
  readonly onCrashPoint: (point: CrashPoint) => void;
  /** It does not belong, or not any more: its life is about to end. */
  readonly onExpelled: (code: string) => void;
  /** Whether what went wrong with its disk is why: then it may say so, or stop. */
  readonly explains: (error: unknown) => boolean;
  /** Its disk failed it: its life is about to end. */
  readonly onDiskFailed: (error: Error) => void;
}
