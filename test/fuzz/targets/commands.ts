/**
 * Fuzzes the command envelopes that are read from the log. Only `invalid_command` and `command_version` may be thrown. A decoded
 * envelope must survive re-encoding. It must also apply without throwing, because otherwise it would crash every node at every
 * start.
 */

import { FatalError } from "../../../src/base/errors.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { EnvelopeEncoder } from "../../../src/commands/encode.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Envelope } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { ACCESS_COMMANDS, ACCESS_WORDS, closedMachine } from "../closed-machine.ts";
import { goldenCases } from "../golden.ts";
import { PRESENCE_COMMANDS, PRESENCE_WORDS, presentMachine } from "../present-machine.ts";
import { must, said, type Target } from "../target.ts";
import { WORK_COMMANDS, WORK_WORDS, workingMachine } from "../working-machine.ts";

const CODES: ReadonlySet<string> = new Set(["invalid_command", "command_version"]);

function decoded(bytes: Buffer): Envelope | null {
  try {
    return decodeEnvelope(bytes);
  } catch (error) {
    if (error instanceof FatalError && CODES.has(error.code)) return null;
    throw error;
  }
}

function encoded({ origin, incarnation, sequence, timeMs, commands }: Envelope): Uint8Array {
  const encoder = new EnvelopeEncoder(0);
  encoder.begin(origin, incarnation);
  for (const command of commands) encoder.add(command);
  return encoder.finish(sequence, timeMs);
}

function openMachine(): Machine {
  const machine = new Machine();
  const first: Envelope = {
    origin: "1",
    incarnation: 1,
    sequence: 1,
    timeMs: 1_000,
    commands: [
      { kind: "genesis", streamTag: "k3x9" },
      { kind: "create-topic", topic: "a", retention: {}, ifMissing: false },
      { kind: "node-up", mqtt: "" },
    ],
  };
  machine.apply(first, 1);
  return machine;
}

function apply(envelope: Envelope, machine: Machine): void {
  const applied = machine.apply(
    { ...envelope, incarnation: 1, sequence: envelope.origin === "1" ? 2 : 1 },
    2,
  );
  must(applied.results.length === envelope.commands.length, "a command without a result");
  for (const result of applied.results)
    must(result.kind !== "failed" || result.code !== "internal", "a command failed inside");
  const records = machine
    .takeChanges()
    .flatMap(({ key, value }) => (value === null ? [] : [{ key, value: Buffer.from(value) }]));
  must(Machine.load(records).stateHash() === machine.stateHash(), "the state that was kept is another one");
}

export const target: Target = {
  name: "commands",
  inputBytesMax: 1_024,
  seeds: () => [
    ...[1, 2, 3, 4, 5, 6]
      .flatMap((version) => [...goldenCases(`envelopes-v${version}.txt`)])
      .map(([, bytes]) => bytes),
    ...[...ACCESS_COMMANDS, ...WORK_COMMANDS, ...PRESENCE_COMMANDS].map((command) =>
      Buffer.from(encoded({ origin: "1", incarnation: 1, sequence: 2, timeMs: 2_000, commands: [command] })),
    ),
  ],
  dictionary: [
    ...ACCESS_WORDS,
    ...WORK_WORDS,
    ...PRESENCE_WORDS,
    "a",
    "b/#",
    "+",
    "$share/g/a",
    "\u0000",
    "1",
    Buffer.from([0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f]),
  ],
  run: (input) => {
    const envelope = decoded(input);
    if (envelope === null) return;
    const again = decodeEnvelope(encoded(envelope));
    must(said(again) === said(envelope), "an envelope changes when it is encoded again");
    // Skip a command that moves to an unknown cluster version, because a node stops on purpose when it applies one.
    if (
      envelope.commands.some(
        (it) => it.kind === "adopt-behaviour" && it.clusterVersion > NEWEST_CLUSTER_VERSION,
      )
    )
      return;
    apply(envelope, openMachine());
    apply(envelope, workingMachine());
    apply(envelope, presentMachine());
    const closed = closedMachine();
    apply(envelope, closed);
    must(closed.access.isClosed, "a command opens a closed cluster");
  },
};
