/** The signal that writes are refused for lack of disk space, and its effect on alarms. */
import { expect, it } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.js";
import { decodeEnvelope } from "../../../src/commands/decode.js";
import type { DiskStatus } from "../../../src/replica/admission/check.js";
import { FullSignal } from "../../../src/replica/admission/full-signal.js";
import { DiskQuotas } from "../../../src/replica/disk-quotas.js";
import type { Command } from "../../../src/state-machine/command.js";
import { Machine } from "../../../src/state-machine/machine.js";
import { admissionOf } from "../../support/admission.js";
import { ManualClock } from "../../support/manual-clock.js";
import { encodeEnvelope } from "../commands/arbitrary-command.js";
import { publish } from "../state-machine/fleet-commands.js";
import { by, loginOf, withUsers } from "../state-machine/user-script.js";

/** A node with a silence rule of one minute, at which the user "fleet" has filled its quota. */
function node(behaviour = 9) {
  const driver = withUsers({}, ["fleet", "ana"], behaviour);
  const settings = { filter: "#", where: [], when: "", until: "", forMs: 60_000 };
  driver.apply(
    { kind: "set-alarm", name: "quiet", settings },
    by("fleet", publish("fleet/1", { payload: new Uint8Array(200_000) })),
    by("fleet", publish("fleet/2")),
    by("ana", publish("ana/1")),
  );
  const clock = new ManualClock();
  const machine = (): Machine => driver.machine;
  const space = {
    spareBytes: 100_000,
    sharedBytes: 1e6,
    processes: 1,
    refuses: "nothing" as DiskStatus["refuses"],
  };
  const parts = {
    diskQuotas: new DiskQuotas({ machine, freeSpace: () => space }),
    disk: (): DiskStatus => ({ ...space, isPaused: false }),
  };
  const lines: object[] = [];
  const log = (facts: object): void => void lines.push(facts);
  const submitted: Command[] = [];
  const fullSignal = new FullSignal({
    ...parts,
    machine,
    clock,
    logger: { ...silentLogger, error: log, info: log },
    submit: (command) => {
      submitted.push(command);
      driver.apply(command);
    },
  });
  const { admission } = admissionOf(machine, { ...parts, fullSignal });
  /** Lets time pass, while "fleet" tries to publish to `topic` twice a minute. Returns the raised topics. */
  function run(seconds: number, topic?: string): string[] {
    for (let second = 0; second < seconds; second += 1) {
      if (topic !== undefined && second % 30 === 0)
        expect(admission.reserve(publish(topic), loginOf("fleet"))).toMatchObject({ code: "disk_full" });
      driver.timeMs += 1_000;
      driver.apply({ kind: "tick" });
      clock.advance(1_000);
    }
    const watches = [...machine().alarms.get("quiet")!.watches.values()];
    return watches.filter(({ phase }) => phase === "raised").map((watch) => watch.topic);
  }
  return { driver, space, lines, submitted, fullSignal, admission, run };
}

it("the disk-full signal pauses only the rejected user's silence alarms, until its writes fit again", () => {
  const { driver, space, lines, submitted, fullSignal, run } = node();
  expect([run(1_200, "fleet/1"), fullSignal.isFull]).toEqual([["ana/1"], true]);
  expect(submitted.length).toBeLessThanOrEqual(200);
  driver.checkpoint();
  expect(Machine.load(driver.records()).stateHash()).toBe(driver.machine.stateHash());
  space.spareBytes = 1e9;
  expect([run(50), fullSignal.isFull]).toEqual([["ana/1"], false]);
  expect(run(15)).toEqual(["fleet/1", "fleet/2", "ana/1"]);
  expect(lines).toEqual([{ code: "disk_full", user: "fleet" }, { user: "fleet" }]);
});

it("the disk-full signal also pauses alarms on a topic that another user created", () => {
  expect(node().run(120, "ana/1")).toEqual([]);
});

it("the disk-full signal also applies on a follower whose own disk is full while the leader has space", () => {
  const { space, fullSignal, run } = node();
  Object.assign(space, { spareBytes: 1e9, refuses: "growth" });
  expect([run(120, "fleet/1"), fullSignal.isFull, fullSignal.usersAtQuota]).toEqual([["ana/1"], true, 0]);
});

it("the disk-full signal pauses the alarms of all topics when very many users are rejected", () => {
  const { space, admission, run } = node();
  space.refuses = "growth";
  for (let n = 0; n < 1_100; n += 1) admission.reserve(publish("new"), loginOf(`device-${n}`));
  expect(run(120)).toEqual([]);
});

it("the disk-full signal ends when the user stops trying to write", () => {
  const { fullSignal, run } = node();
  run(1, "fleet/1");
  expect([run(370).length, fullSignal.isFull]).toEqual([3, false]);
});

it("the disk-full signal submits no command in cluster version 8", () => {
  const { submitted, fullSignal, run } = node(8);
  run(120, "fleet/1");
  expect([submitted, fullSignal.isFull]).toEqual([[], true]);
});

it("the restart-silences command matches the expected bytes", () => {
  const commands: Command[] = [{ kind: "restart-silences", users: ["ana", ""] }];
  const envelope = { origin: "1", incarnation: 3, sequence: 1, timeMs: 2, commands };
  const golden = "090001000000010000000000000002000000000000000300000000000000013188060203616e6100";
  expect(Buffer.from(encodeEnvelope(envelope)).toString("hex")).toBe(golden);
  expect(decodeEnvelope(Buffer.from(golden, "hex"))).toEqual(envelope);
});
