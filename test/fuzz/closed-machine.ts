/** Seed inputs for the fuzzer: a state machine with every kind of access rule, and commands that change it. */
import {
  type AccessChange,
  ANONYMOUS_IDENTITY,
  type Identity,
  NO_LIMITS,
} from "../../src/base/access/model.ts";
import { OLDEST_SERVING_VERSION } from "../../src/state-machine/cluster-version.ts";
import type { Command } from "../../src/state-machine/command.ts";
import { Machine } from "../../src/state-machine/machine.ts";
import { must } from "./target.ts";

export const ACCESS_WORDS: readonly string[] = [
  "ann",
  "idp",
  "@team",
  "@admins",
  "@everyone",
  "%u",
  "%c",
  "$SYS/#",
];

const change = (...changes: AccessChange[]): Command => ({ kind: "change-access", changes });

function open(clientId: string, identity: Partial<Identity>): Command {
  const none = new Uint8Array(0);
  const message = { topic: "b/ann", payload: none, contentType: "", properties: none };
  const will = { ...message, qos: 1, retain: false, expirySeconds: 0, delaySeconds: 0 } as const;
  return {
    kind: "open-session",
    clientId,
    cleanStart: false,
    expirySeconds: 60,
    will,
    identity: { ...ANONYMOUS_IDENTITY, revision: 1, ...identity },
  };
}

const TERMS = {
  qos: 1,
  noLocal: false,
  retainAsPublished: false,
  retainHandling: 0,
  subscriptionId: 0,
} as const;

const SETUP: readonly Command[] = [
  change(
    { op: "set-key", key: "k".repeat(43) },
    { op: "set-issuer", name: "idp", settings: "{}" },
    { op: "add-user", name: "ann", password: "$hash", groups: ["@team"], blocked: false },
    { op: "grant", to: "@team", right: "read", filter: "a/#" },
    { op: "grant", to: "ann", right: "read", filter: "b/%c" },
    { op: "grant", to: "ann", right: "write", filter: "b/%u" },
    { op: "set-limits", to: "@team", limits: { ...NO_LIMITS, connections: 5 } },
  ),
  open("c", { by: "password", user: "ann" }),
  open("d", { by: "token", user: "bo", issuer: "idp", groups: ["@team"] }),
  {
    kind: "subscribe",
    session: 1,
    epoch: 1,
    subscriptions: [
      { ...TERMS, filter: "#", share: "" },
      { ...TERMS, filter: "a", share: "g" },
    ],
  },
];

export const REVOCATION: Command = change({ op: "revoke", to: "@team", right: "read", filter: "a/#" });

export const ACCESS_COMMANDS: readonly Command[] = [
  ...SETUP,
  REVOCATION,
  change({ op: "add-user", name: "bo", password: "$hash", groups: [], blocked: false }),
  change({ op: "grant", to: "ann", right: "read", filter: "+/%u/#" }),
  change({ op: "set-user", name: "ann", password: "", groups: ["@admins"], blocked: true }),
  change({ op: "set-limits", to: "@team", limits: NO_LIMITS }),
  change({ op: "set-issuer", name: "idp", settings: '{"adminGroup":"@team"}' }),
  change({ op: "remove-user", name: "ann" }, { op: "remove-issuer", name: "idp" }),
];

/** Returns a state machine that has applied one log entry, which set up the access rules. */
export function closedMachine(): Machine {
  const machine = new Machine();
  const commands: Command[] = [
    { kind: "genesis", streamTag: "k3x9" },
    { kind: "adopt-behaviour", clusterVersion: OLDEST_SERVING_VERSION },
    ...SETUP,
  ];
  const { results } = machine.apply({ origin: "1", incarnation: 1, sequence: 1, timeMs: 1_000, commands }, 1);
  must(
    results.every(({ kind }) => kind !== "failed"),
    "the closed state cannot be set up",
  );
  return machine;
}

export function closedRecords(): [string, Buffer][] {
  return recordsIn(closedMachine());
}

export function recordsIn(machine: Machine): [string, Buffer][] {
  return machine
    .takeChanges()
    .flatMap(({ key, value }): [string, Buffer][] => (value === null ? [] : [[key, Buffer.from(value)]]));
}
