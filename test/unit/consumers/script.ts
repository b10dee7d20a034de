/** Helpers that build consumer commands. */

import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import {
  type Command,
  type ConsumerSettings,
  type JobAcknowledgement,
  NO_PROPERTIES,
  type PutConsumerCommand,
} from "../../../src/state-machine/command.ts";
import type { Lease } from "../../../src/state-machine/effects.ts";
import type { Machine, MachineOptions } from "../../../src/state-machine/machine.ts";
import { Driver } from "../state-machine/driver.ts";

const SETTINGS: ConsumerSettings = {
  filters: ["jobs/#"],
  user: "",
  order: "none",
  maxOpen: 1_000,
  ackWaitMs: 30_000,
  maxAttempts: 3,
  backoffMs: [1_000, 5_000],
  destination: "",
};

export const LETTER = { payload: Buffer.from("letter"), contentType: "", properties: NO_PROPERTIES };

/** Returns a seeded source of random choices. */
export function chance(seed: number) {
  let state = seed;
  const below = (count: number): number => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * count);
  };
  return { below, of: <Item>(items: readonly Item[]): Item => items[below(items.length)]! };
}

export function started(options: MachineOptions = {}, behaviour = NEWEST_CLUSTER_VERSION): Driver {
  const driver = new Driver(options);
  driver.apply(
    { kind: "adopt-behaviour", clusterVersion: behaviour },
    { kind: "genesis", streamTag: "test" },
  );
  return driver;
}

/** Builds the command that creates the consumer, or updates its current settings. */
export function put(
  machine: Machine,
  name: string,
  settings: Partial<ConsumerSettings> = {},
  more: Partial<PutConsumerCommand> = {},
): Command {
  const before = machine.consumers.byName(name);
  return {
    kind: "put-consumer",
    name,
    revision: before?.revision ?? 0,
    settings: { ...(before?.settings ?? SETTINGS), ...settings },
    seek: null,
    isPaused: null,
    redrives: false,
    ...more,
  };
}

export function answer(
  { number, lease }: Pick<Lease, "number" | "lease">,
  outcome: JobAcknowledgement["outcome"],
  more: Partial<JobAcknowledgement> = {},
): JobAcknowledgement {
  return { job: number, lease, outcome, afterMs: null, reason: "", ...more };
}
