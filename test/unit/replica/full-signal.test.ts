/** Tests that alarms for silent topics are paused while the node rejects a user's writes because its disk is full. */

import { expect, it } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { DiskStatus } from "../../../src/replica/admission/check.ts";
import { FullSignal } from "../../../src/replica/admission/full-signal.ts";
import { DiskQuotas } from "../../../src/replica/disk/disk-quotas.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { admissionOf } from "../../support/admission.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { encodeEnvelope } from "../commands/arbitrary-command.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { publish } from "../state-machine/fleet-commands.ts";
import { by, loginOf, withUsers } from "../state-machine/user-script.ts";

/** Creates a node with an alarm for one minute of silence. The user "fleet" has used up its disk quota there. */
function node() {
  const driver = withUsers({}, ["fleet", "ana"], OLDEST_SERVING_VERSION);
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
  /** Advances time while "fleet" tries to publish to `topic` twice a minute. Returns the topics whose alarm is raised. */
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

it("when a full disk rejects a user's writes, only that user's silence alarms are paused, until its writes succeed", () => {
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

it("when a full disk rejects a user's writes to another user's topic, that topic's silence alarms are paused too", () => {
  expect(node().run(120, "ana/1")).toEqual([]);
});

it("silence alarms are also paused when only a follower's disk is full", () => {
  const { space, fullSignal, run } = node();
  Object.assign(space, { spareBytes: 1e9, refuses: "growth" });
  expect([run(120, "fleet/1"), fullSignal.isFull, fullSignal.usersAtQuota]).toEqual([["ana/1"], true, 0]);
});

it("when a full disk rejects the writes of very many users, the silence alarms of all topics are paused", () => {
  const { space, admission, run } = node();
  space.refuses = "growth";
  for (let n = 0; n < 1_100; n += 1) admission.reserve(publish("new"), loginOf(`device-${n}`));
  expect(run(120)).toEqual([]);
});

it("silence alarms paused by a full disk resume when the user stops trying to write", () => {
  const { fullSignal, run } = node();
  run(1, "fleet/1");
  expect([run(370).length, fullSignal.isFull]).toEqual([3, false]);
});

it("the command that restarts the timers of silence alarms matches the golden bytes", () => {
  const commands: Command[] = [{ kind: "restart-silences", users: ["ana", ""] }];
  const envelope = { origin: "1", incarnation: 3, sequence: 1, timeMs: 2, commands };
  const golden = Buffer.from(
    "090001000000010000000000000002000000000000000300000000000000013188060203616e6100",
    "hex",
  );
  expect(Buffer.from(encodeEnvelope(envelope))).toEqual(inCurrentFormat(golden));
  expect(decodeEnvelope(golden)).toEqual(envelope);
});
