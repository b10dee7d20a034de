/** A state machine with users, and helpers that build their commands. */
import { ANONYMOUS_IDENTITY, type Identity } from "../../../src/base/access/model.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command, ConsumerSettings } from "../../../src/state-machine/command.ts";
import type { MachineOptions } from "../../../src/state-machine/machine.ts";
import { delayOf } from "./delay-script.ts";
import { Driver } from "./driver.ts";
import { publish } from "./fleet-commands.ts";
import { open, subscribe, willOf } from "./session-script.ts";

export const loginOf = (user: string): Identity => ({
  ...ANONYMOUS_IDENTITY,
  by: "password",
  user,
  revision: 1,
});
export const by = (user: string, command: Command): Command => ({
  ...command,
  actor: { revision: 1, identity: loginOf(user) },
});

/** Each user may read and write everything. */
export function withUsers(
  options: MachineOptions = {},
  users = ["greedy", "ana", "rui"],
  clusterVersion = NEWEST_CLUSTER_VERSION,
): Driver {
  const driver = new Driver(options);
  const changes = users.flatMap(
    (name) =>
      [
        { op: "set-user", name, password: "hash" },
        { op: "grant", to: name, right: "read", filter: "#" },
        { op: "grant", to: name, right: "write", filter: "#" },
      ] as const,
  );
  driver.apply({ kind: "adopt-behaviour", clusterVersion }, { kind: "change-access", changes });
  return driver;
}

export function consumerOf(name: string, more: Partial<ConsumerSettings> = {}): Command {
  const settings = {
    filters: [name],
    user: "",
    order: "topic",
    maxOpen: 1,
    ackWaitMs: 1_000,
    maxAttempts: 1,
    backoffMs: [],
    destination: "",
    ...more,
  } as const;
  return { kind: "put-consumer", name, revision: 0, settings, seek: null, isPaused: null, redrives: false };
}

export function presenceOf(topic: string, hold: number): Command {
  return { kind: "hold-presence", hold, topic, graceMs: 0, clientId: "", autoCreate: true, info: null };
}

/** Builds the state of test/unit/golden/state-behaviour-6.txt, whose records commit 4b71903 wrote. */
export function sixthGoldenDriver(): Driver {
  const driver = withUsers({}, ["ana", "rui"], 6);
  driver.apply(
    consumerOf("a", { user: "ana" }),
    by("ana", publish("a", { retain: true }, "key")),
    by("ana", { kind: "create-topic", topic: "named", retention: { bytes: 9 }, ifMissing: false }),
    by("ana", delayOf("later", "k", { idempotency: { key: "key", digest: "00" } })),
    by("rui", presenceOf("here", 1)),
    open("device", { identity: loginOf("rui"), will: willOf("gone") }),
    subscribe(1, 1, { filter: "#" }, { filter: "a", share: "g" }),
  );
  return driver;
}
