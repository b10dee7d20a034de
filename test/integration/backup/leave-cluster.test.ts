/** Tests that a cluster restored from a backup is not confused by packet identifiers and cookies that were used after that backup. */
import { expect, it } from "vitest";
import { ANONYMOUS_IDENTITY } from "../../../src/base/access/model.ts";
import { Driver } from "../../unit/state-machine/driver.ts";
import { open, TICK } from "../../unit/state-machine/session-script.ts";
import { publishCommand } from "./support.ts";

function leave(driver: Driver): void {
  driver.checkpoint();
  driver.machine.leaveCluster();
  driver.startAgain("1");
  driver.apply(TICK);
  driver.checkpoint();
  driver.restart();
}

it("after a restore, a new QoS 2 message is stored even if it reuses a packet identifier from the backup", () => {
  const driver = new Driver();
  const publish = (): string => {
    driver.apply(open("device"));
    const { number, epoch } = driver.machine.sessions.byClientId("device")!;
    return driver.result({ ...publishCommand("x"), sessionNumber: number, receipt: { epoch, packetId: 1 } })
      .kind;
  };
  expect([publish(), publish()]).toEqual(["published", "done"]);
  leave(driver);
  expect(publish()).toBe("published");
});

it("a new password revokes a cookie that the old cluster issued after the backup", () => {
  const driver = new Driver();
  const user = { name: "ana", password: "one", groups: [], blocked: false };
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 4 });
  driver.apply({ kind: "change-access", changes: [{ op: "add-user", ...user }] });
  leave(driver);
  const { access } = driver.machine;
  const cookie = { ...ANONYMOUS_IDENTITY, by: "password", user: "ana", revision: 50 } as const;
  expect(access.admits(cookie)).toBe(true);
  access.advance([{ op: "set-user", name: "ana", password: "two" }]);
  expect(access.admits(cookie)).toBe(false);
});
