/** Seed inputs for the fuzzer: a state machine that tracks which clients and users are online, and commands that change it. */

import { OLDEST_SERVING_VERSION } from "../../src/state-machine/cluster-version.ts";
import type { Command } from "../../src/state-machine/command.ts";
import { Machine } from "../../src/state-machine/machine.ts";
import { must } from "./target.ts";

export const PRESENCE_WORDS: readonly string[] = [
  "online/ann",
  "online/bo",
  "$clients/c",
  "$clients/#",
  "%2F",
];

function hold(number: number, topic: string, graceMs: number, info: string | null = null): Command {
  return { kind: "hold-presence", hold: number, topic, graceMs, clientId: "", autoCreate: true, info };
}

function open(clientId: string, expirySeconds: number): Command & { readonly kind: "open-session" } {
  return { kind: "open-session", clientId, cleanStart: false, expirySeconds, will: null };
}

const SETUP: readonly Command[] = [
  open("c", 60),
  { kind: "announce-clients", isOn: true },
  open("d/+", 0),
  hold(1, "online/ann", 0, "Ann"),
  hold(2, "online/ann", 9_000),
  hold(3, "online/bo", 500),
  hold(4, "online/cy", 9_000),
  { kind: "release-presence", hold: 3 },
  { kind: "release-presence", hold: 4 },
];

export const PRESENCE_COMMANDS: readonly Command[] = [
  ...SETUP,
  hold(5, "online/cy", 0),
  { ...open("e", 0), withoutTopic: true },
  {
    kind: "close-session",
    session: 2,
    epoch: 1,
    withWill: false,
    expirySeconds: null,
    sentThrough: 0,
    reason: "keep_alive",
  },
  { kind: "release-presence", hold: 1 },
  { kind: "announce-clients", isOn: false },
  { kind: "node-down", node: "1", incarnation: 1 },
  { kind: "delete-topic", topic: "online/ann" },
];

/** Returns a state machine that has applied one log entry, which set up the clients and presences. */
export function presentMachine(): Machine {
  const machine = new Machine();
  const commands: Command[] = [
    { kind: "genesis", streamTag: "k3x9" },
    { kind: "adopt-behaviour", clusterVersion: OLDEST_SERVING_VERSION },
    { kind: "node-up", mqtt: "" },
    ...SETUP,
  ];
  const { results } = machine.apply({ origin: "1", incarnation: 1, sequence: 1, timeMs: 1_000, commands }, 1);
  must(
    results.every(({ kind }) => kind !== "failed") && machine.retained.count === 5,
    "the state with presences cannot be set up",
  );
  return machine;
}
