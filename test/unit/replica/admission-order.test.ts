/** Tests the order of the admission checks, and when the capacity reserved for a command is released. */

import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { DiskStatus } from "../../../src/replica/admission/check.ts";
import type { Reservation } from "../../../src/replica/admission/ledger.ts";
import { DiskQuotas } from "../../../src/replica/disk/disk-quotas.ts";
import { Submitter } from "../../../src/replica/submitting/submitter.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import type { Failed } from "../../../src/state-machine/effects.ts";
import { admissionOf } from "../../support/admission.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { publish } from "../state-machine/fleet-commands.ts";
import { loginOf, withUsers } from "../state-machine/user-script.ts";

const FULL: DiskStatus = { refuses: "growth", isPaused: false, spareBytes: 1e9 };

function codeOf(result: Reservation | Failed): string {
  return result.kind === "failed" ? result.code : result.kind;
}

it("when several resources run short at once, admission control reports them in a fixed order of priority", () => {
  const { machine } = withUsers();
  const room = { spareBytes: -1, sharedBytes: 0, processes: 1 };
  const shortages: [string, string, Parameters<typeof admissionOf>[1]][] = [
    ["too_many_topics", "no_leader", { topicsMax: 0 }],
    ["not_ready", "no_leader", { unreadMs: () => 60_000 }],
    [
      "disk_full",
      "no_leader",
      { diskQuotas: new DiskQuotas({ machine: () => machine, freeSpace: () => room }) },
    ],
    ["memory_full", "no_leader", { limitBytes: 1 }],
    ["no_leader", "no_leader", { unavailability: () => "no_leader" }],
    ["disk_full", "disk_full", { disk: () => FULL }],
    ["overloaded", "overloaded", { queueLimits: { submitBytesMax: 0, submitCommandsMax: 0 } }],
    ["reserved", "reserved", {}],
  ];
  for (const [index, [forClient, forNode]] of shortages.entries()) {
    const options = Object.assign({}, ...shortages.slice(index).map(([, , shortage]) => shortage));
    const { admission } = admissionOf(() => machine, options);
    expect(codeOf(admission.reserve(publish("new"), loginOf("ana")))).toBe(forClient);
    expect(codeOf(admission.reserveInternal(publish("new")))).toBe(forNode);
  }
});

it.each<[Partial<DiskStatus>, string[]]>([
  [{ refuses: "nothing" }, ["publish", "tick", "delete-topic"]],
  [{ refuses: "nothing", spareBytes: -1 }, ["tick", "delete-topic"]],
  [{ refuses: "growth" }, ["tick", "delete-topic"]],
  [{ refuses: "all" }, ["delete-topic"]],
  [{ refuses: "all", isPaused: true }, []],
])("a disk with the status %j admits only the commands %j", (status, kinds) => {
  const { machine } = withUsers();
  const { admit } = admissionOf(() => machine, { disk: () => ({ ...FULL, ...status }) });
  const commands: Command[] = [publish("a"), { kind: "tick" }, { kind: "delete-topic", topic: "a" }];
  expect(commands.filter((each) => admit(each).kind === "reserved").map(({ kind }) => kind)).toEqual(kinds);
});

it.each(["apply", "restore", "abandon", "timeout apply", "timeout restore", "timeout abandon"])(
  "a command's reserved capacity is released exactly once after these steps: %s",
  (steps) => {
    const { machine } = withUsers();
    const clock = new ManualClock();
    const { admission, ledger } = admissionOf(() => machine, { limitBytes: 2 ** 20 });
    const proposed: Uint8Array[] = [];
    const submitter = new Submitter({
      origin: "9",
      incarnation: () => 1,
      propose: (payload) => proposed.push(payload) > 0,
      isLeader: () => true,
      publishSeconds: { observe: () => undefined },
      admission,
      ledger,
      clock,
      limits,
    });
    const events: string[] = [];
    const command = publish("large", { retain: true, payload: new Uint8Array(300_000) });
    const reservation = admission.reserve(command, loginOf("ana")) as Reservation;
    submitter.submit(command, () => events.push("result"), reservation);
    expect([submitter.writes.isBusy, ledger.demandOf("ana", "topics")]).toEqual([true, 1]);
    for (const step of steps.split(" ")) {
      if (step === "timeout") clock.advance(2 * limits.submitTimeoutMs);
      else if (step === "apply") submitter.applied(machine.apply(decodeEnvelope(proposed[0]!), 99));
      else if (step === "restore") submitter.restored(1, 1);
      else submitter.abandon("shutting_down");
      expect([events, submitter.writes.isBusy]).toEqual([["result"], false]);
      expect([ledger.memoryBytes, ledger.demandOf("ana", "topics")]).toEqual([0, 0]);
      expect(ledger.commands).toBe(step === "timeout" ? 1 : 0);
    }
    expect([ledger.bytes, ledger.queueOf("ana"), ledger.pendingTopics.has("large")]).toEqual([
      0,
      undefined,
      false,
    ]);
  },
);
